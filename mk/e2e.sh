#!/bin/sh
# e2e.sh BUILD [PYTEST ARGUMENT...] - the end-to-end tests: real mounts, so as root, by sudo where that asks nothing.
set -eu
build=$1
shift
sh mk/venv.sh "$build"
as_root=
if [ "$(id -u)" != 0 ] && sudo -n true 2>/dev/null; then
	as_root="sudo --preserve-env=CI$(env | sed -n 's/^\(SEED\|KUBECONFIG\|KCACHE\|LARDER_[A-Z0-9_]*\)=.*/,\1/p' | tr -d '\n')"
fi
status=0
report=$build/${LARDER_PART:-e2e}.xml # several may run at once
# Python caches bytecode, except under sudo, which would leave files that belong to root.
# shellcheck disable=SC2086 # two words
$as_root env LARDER_BUILD="$PWD/$build" PYTHONDONTWRITEBYTECODE="${as_root:+1}" "$build/venv/bin/python" -m pytest -p no:cacheprovider -q \
	--junit-xml="$report" "$@" || status=$?
python3 - "$report" <<'END'
import collections
import sys
import xml.etree.ElementTree as tree
root = tree.parse(sys.argv[1]).getroot()
for reason, count in collections.Counter(skip.get("message") for skip in root.iter("skipped")).items():
    print(f"  skipped {count} end-to-end tests: {reason}")
suites = root.iter("testsuite")
total = {key: 0 for key in ("tests", "failures", "errors", "skipped")}
for suite in suites:
    for key in total:
        total[key] += int(suite.get(key, 0))
failed = total["failures"] + total["errors"]
print(f'e2e: {total["tests"] - failed - total["skipped"]} passed, {failed} failed, {total["skipped"]} skipped')
END
exit "$status"
