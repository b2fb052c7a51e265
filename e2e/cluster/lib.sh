# Sourced by the scripts here: where things are, and how programs are started, awaited and ended. README.md tells the variables.
# shellcheck shell=bash disable=SC2034
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
KCACHE=${KCACHE:-${XDG_CACHE_HOME:-$(cd ~ && pwd)/.cache}/larder-e2e}
bin=$KCACHE/bin images=$KCACHE/images debian=$KCACHE/debian
run=${KRUN:-$KCACHE/run}
pki=$run/pki nodes=$run/nodes
read -r api_port etcd_port peer_port <<<"${KPORTS:-6443 12379 12380}"
# Each prefix is completed by a number. On the bridge, 1 is this machine and 11 and up are the nodes.
if [[ -n ${KIPV6:-} ]]; then
	net=fd10:200:: net_bits=64 services=fd10:96:: service_bits=112 all_pods=fd10:244::/32 anywhere=::/0 address_flags=(nodad)
	pod_net() { echo "fd10:244:$1::/64"; }
else
	net=10.200.0. net_bits=24 services=10.96.0. service_bits=16 all_pods=10.244.0.0/16 anywhere=0.0.0.0/0 address_flags=()
	pod_net() { echo "10.244.$1.0/24"; }
fi
api_host() { if [[ -d $nodes ]]; then echo "${net}1"; else echo 127.0.0.1; fi; }
api_url() { echo "https://$(api_host | sed 's/.*:.*/[&]/'):$api_port"; }
watched=(vm.overcommit_memory vm.panic_on_oom kernel.panic kernel.panic_on_oops kernel.keys.root_maxkeys kernel.keys.root_maxbytes
	net.ipv4.ip_forward net.bridge.bridge-nf-call-iptables net.netfilter.nf_conntrack_max)

say() { printf '%s\n' "$*"; }
die() {
	say "${0##*/}: $*" >&2
	exit 1
}

# program NAME : the path of one that the benchmarks use too, fetched if need be
program() { PYTHONPATH=$here/../../bench python3 -B -c "import programs; print(programs.$1())" | tail -n 1; }

# gone PID : ended, even if no one has reaped it yet
gone() { ! grep -qs '^State:.[^Z]' "/proc/$1"/task/*/status; }

# until_ok SECONDS COMMAND... : again and again until it succeeds
until_ok() {
	local until=$((SECONDS + $1))
	shift
	until "$@" >/dev/null 2>&1; do
		((SECONDS < until)) || die "gave up waiting for: $*"
		sleep 0.1
	done
}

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

# ours NAME : its pid, if it runs. After a reboot that may be somebody else's, who does not have $run among its words.
ours() {
	local pid
	pid=$(cat "$run/$1.pid" 2>/dev/null) && grep -qsF "$run/" "/proc/$pid/cmdline" && echo "$pid"
}

# end NAME : at once, and wait for it
end() {
	local pid
	if pid=$(ours "$1"); then
		kill -9 "$pid" 2>/dev/null || true
		until_ok 60 gone "$pid"
	fi
	rm -f "$run/$1.pid"
}

has_cgroup_v2() { [[ -f /sys/fs/cgroup/cgroup.controllers ]]; }

# Makes all controllers of a cgroup v2 directory available to its children.
delegate_controllers() { sed 's/[^ ]\+/+&/g' "$1/cgroup.controllers" >"$1/cgroup.subtree_control"; }

node_list() { ls "$nodes" 2>/dev/null || true; }
inside() { nsenter -t "$(ours "nodes/$1/init")" -m -n -p -u -i env "PATH=$debian/usr/bin:$debian/usr/sbin:$PATH" "${@:2}"; }
sysctls() { for name in "${watched[@]}"; do grep -Hs '' "/proc/sys/${name//.//}" || true; done; }
kubectl() { timeout 120 "$bin/kubectl" --kubeconfig "$run/admin.kubeconfig" --cache-dir "$run/cache" "$@"; }

# The bridge, the nodes' links and their cgroups have fixed names. They belong to the cluster whose $run is the bridge's alias.
# The lock, on descriptor 9, is held while that owner changes. It is that of the network namespace, so it needs no file.
lock_network() {
	exec 9</proc/self/ns/net
	flock -w 300 9 || die "another up or down has not finished in 5 minutes"
}
bridge_owner() { ip link show kbr0 2>/dev/null | sed -n 's/^ *alias //p' || true; }
