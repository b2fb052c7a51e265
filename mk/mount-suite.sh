#!/bin/sh
# mount-suite.sh BUILD [SWITCHES...] - the tests of what a mount shows and answers, once without each list of SWITCHES ("all": without
# any of them; "none": with all); by default without each switch alone, then without all.
set -u
build=$1
shift
switches=$("$build/bin/larder" doctor --output json |
	python3 -c 'import json, sys; print(*(r["name"].split("=")[1] for r in json.load(sys.stdin) if r["name"].startswith("--without=")))') || exit
# shellcheck disable=SC2086 # a word each
[ $# != 0 ] || set -- $switches all
status=0
for without; do
	[ "$without" != all ] || without=$(echo "$switches" | tr ' ' ,)
	[ "$without" != none ] || without=
	echo "without ${without:-nothing}"
	LARDER_WITHOUT=$without sh mk/e2e.sh "$build" \
		-k 'test_posix.py or test_profiles.py or test_versions.py or test_files.py or test_hung_source.py' || status=1
done
exit $status
