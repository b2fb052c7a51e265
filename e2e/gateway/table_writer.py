"""table_writer.py delta|lance ENDPOINT KEY SECRET [NAME COUNT]: appends COUNT rows, one commit each, and prints those that were
acknowledged. Without NAME it prints the table's rows."""
import os
import sys

import deltalake
import lance
import pyarrow as pa

URL = "s3://data/table"


def main(table_format: str, endpoint: str, key: str, secret: str, *append: str) -> None:
    options = {"aws_endpoint": endpoint, "aws_access_key_id": key, "aws_secret_access_key": secret, "aws_region": "us-east-1",
               "allow_http": "true", "aws_allow_http": "true"}
    if not append:
        table = (deltalake.DeltaTable(URL, storage_options=options).to_pyarrow_table() if table_format == "delta"
                 else lance.dataset(URL, storage_options=options).to_table())
        print(*table["row"].to_pylist())
    for number in range(int(append[1]) if append else 0):
        row = f"{append[0]}-{number}"
        if table_format == "delta":
            deltalake.write_deltalake(URL, pa.table({"row": [row]}), mode="append", storage_options=options)
        else:
            lance.write_dataset(pa.table({"row": [row]}), URL, mode="append", storage_options=options)
        print(row, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
    sys.stdout.flush()
    os._exit(0)  # pyarrow's threads can abort an interpreter that is shutting down
