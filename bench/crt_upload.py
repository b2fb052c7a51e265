"""Uploads FILE to the store at ADDRESS into BUCKET with the AWS CRT's defaults, and prints the seconds."""

import pathlib
import sys
import time

from awscrt import http, io, s3


def main(file: str, address: str, bucket: str) -> None:
    loops = io.EventLoopGroup()
    client = s3.S3Client(bootstrap=io.ClientBootstrap(loops, io.DefaultHostResolver(loops)), region="us-east-1",
                         tls_mode=s3.S3RequestTlsMode.DISABLED)
    path = pathlib.Path(file)
    headers = http.HttpHeaders([("Host", address), ("Content-Length", str(path.stat().st_size))])
    began = time.monotonic()
    client.make_request(type=s3.S3RequestType.PUT_OBJECT, request=http.HttpRequest("PUT", f"/{bucket}/{path.name}", headers),
                        send_filepath=file).finished_future.result()
    print(time.monotonic() - began)


if __name__ == "__main__":
    main(*sys.argv[1:])
