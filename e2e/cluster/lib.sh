# Sourced by the scripts here: where things are, and how programs are started, awaited and ended. README.md tells the variables.
# shellcheck shell=bash disable=SC2034
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
KCACHE=${KCACHE:-${XDG_CACHE_HOME:-$(cd ~ && pwd)/.cache}/larder-e2e}
bin=$KCACHE/bin
run=${KRUN:-$KCACHE/run}
pki=$run/pki
read -r api_port etcd_port peer_port <<<"${KPORTS:-6443 12379 12380}"
api=https://127.0.0.1:$api_port

say() { printf '%s\n' "$*"; }
die() {
	say "${0##*/}: $*" >&2
	exit 1
}

# program NAME : the path of one that the benchmarks use too, fetched if need be
program() { PYTHONPATH=$here/../../bench python3 -B -c "import programs; print(programs.$1())" | tail -n 1; }

# gone PID : ended, even if no one has reaped it yet
gone() { ! grep -qs '^State:.[^Z]' "/proc/$1"/task/*/status; }

# start NAME COMMAND... : in the background, log and pid under $run
start() {
	local name=$1
	shift
	setsid "$@" >>"$run/$name.log" 2>&1 </dev/null &
	echo $! >"$run/$name.pid"
}

# await NAME CURL-ARGUMENT... : until that program answers well
await() {
	local name=$1 until=$((SECONDS + 180))
	shift
	until curl -sf --noproxy '*' --max-time 10 -o /dev/null "$@"; do
		if gone "$(cat "$run/$name.pid")" || ((SECONDS >= until)); then
			tail -n 20 "$run/$name.log" >&2
			die "$name does not come up; its log is $run/$name.log"
		fi
		sleep 0.2
	done
}

# end NAME : at once, and wait for it. After a reboot its pid may be somebody else's, who does not have $run among its words.
end() {
	local pid until=$((SECONDS + 60))
	pid=$(cat "$run/$1.pid" 2>/dev/null) || return 0
	if grep -qsF "$run/" "/proc/$pid/cmdline"; then
		kill -9 "$pid" 2>/dev/null || true
		until gone "$pid"; do
			((SECONDS < until)) || die "$1 (pid $pid) does not end"
			sleep 0.05
		done
	fi
	rm -f "$run/$1.pid"
}
