#!/bin/sh
# soak.sh MAKE BUILD SECONDS [STEP...] - the long proofs in full, or some steps of them, for they take hours. Each step keeps a
# log of its own in BUILD/soak/STEP.log, with date, commit, seed and figures, written when the step has ended.
set -u
make=$1
build=$2
seconds=$3
shift 3
logs=$build/soak
mkdir -p "$logs"
seed=${SEED:-$(date +%s)}
passed=0 failed=0
wanted=" $* "

step() { # NAME WORDS COMMAND...
	name=$1
	words=$2
	shift 2
	case $wanted in *" $name "* | "  ") ;; *) return ;; esac
	started=$(date +%s)
	if "$@" >"$build/soak-$name.log" 2>&1; then
		word=passed passed=$((passed + 1))
	else
		word=FAILED failed=$((failed + 1))
	fi
	{
		echo "$name: $words"
		echo "$(date -u +%Y-%m-%dT%H:%MZ), commit $(git rev-parse --short HEAD)$(git diff --quiet HEAD || echo ' and changes'), seed $seed, $(uname -sr), $(nproc) cores"
		echo "$word in $(($(date +%s) - started)) s"
		grep -E '^bare: |^without |masters: |kubernetes: |seed|kills, |upgrades, |longest call|cuts: |chunks: |flipped bits|reads: |MiB filled|new credential|files open|worker \(|worker Size|own memory|kinds of|changes; |keys[:,] |objects: |passed|failed|^PASSED |FAILED|Error|crash|cov:|inputs|found|MISSED' "$build/soak-$name.log" | tail -n 100
	} | tee "$logs/$name.log"
	echo
}

run_make() { # TARGET and variables
	"$make" --no-print-directory "$@"
}

planted() {
	run_make fuzzers B="$build/fuzz" CC=clang-22 FUZZER=1
	run_make planted B="$build/fuzz" CC=clang-22 FUZZER=1 PLANTED_SECONDS=120
}

restart() {
	run_make B="$build" "$build/cache-node/cache/evict/restore_test" &&
		LARDER_OBJECTS=1000000 "$build/cache-node/cache/evict/restore_test"
}

scrub() {
	run_make B="$build" "$build/cache-node/cache/scrub_test" && LARDER_SCRUB_SECONDS=256 "$build/cache-node/cache/scrub_test" >"$build/scrub.out" 2>&1
	status=$?
	grep -v -e ' WARN ' -e ' OK ' -e ' RUN ' "$build/scrub.out" # each damage that it finds is a warning
	return $status
}

failpoints() {
	run_make B="$build" "$build/metadata/node/kill_test" && LARDER_FAILPOINT_ROUNDS=50 "$build/metadata/node/kill_test"
}

programs() {
	sh mk/programs.sh "$build" && proof test_programs
}

proof() { # TESTS-FOR-PYTEST VARIABLE=VALUE...
	tests=$1
	shift
	env SEED="$seed" "$@" "$make" --no-print-directory e2e B="$build" ARGS="-m 'not heavy' -s -k '$tests'"
}

scenarios() { # TESTS-FOR-PYTEST of the masters; the log names each with its outcome
	SEED="$seed" LARDER_FULL_FAULTS=1 "$make" --no-print-directory e2e B="$build" ARGS="-m 'not heavy' -s -rpfEs -k '$1'"
}

simulate() { # FIRST-SEED HISTORIES STEPS: each processor takes a part of the seeds
	first=$1 left=$2 jobs=$(nproc) pids='' status=0
	while [ "$jobs" -gt 0 ]; do
		"$build/metadata/larder-sim" --seed "$first" --seeds $((left / jobs)) --steps "$3" &
		pids="$pids $!" first=$((first + left / jobs)) left=$((left - left / jobs)) jobs=$((jobs - 1))
	done
	for pid in $pids; do
		wait "$pid" || status=1
	done
	return $status
}

step mixed "all kinds of readers, loads, evictions, changes and kills at once, ${MIXED_SECONDS:=7200} s" \
	proof test_mixed_load LARDER_MIXED_SECONDS="$MIXED_SECONDS"
step kills "kill -9 of the worker, 300 times an instance, three instances, fourteen readers, at rest and with changes" \
	proof kill_9_under LARDER_KILLS=300
step switches "the same with each switch alone and with all of them off: 102 kills at rest and 102 with changes" \
	proof kill_9_under LARDER_KILLS=34 LARDER_SWITCH_SETS=1
step mount-suite "what a mount shows and answers, with each switch alone and with all of them off" sh mk/mount-suite.sh "$build"
step debian13 "a bare Debian 13 (libfuse 3.17): make run, and the tests of a mount with all switches on and all off" \
	run_make bare DISTRIBUTIONS=trixie BARE_COMMANDS="$(printf '%s\n' 'make run RUN_ONCE=1' 'make deps' 'sh mk/mount-suite.sh build none all')"
step upgrades "200 upgrades in place under seven readers" proof test_upgrade LARDER_UPGRADES=200
step survival "worker, supervisor, mounter and keeper killed in all combinations, 10 times; each stopped for 60 s" \
	proof test_survival_table LARDER_SURVIVAL_ROUNDS=10 LARDER_STOPPED_SECONDS=60
step cache-kills "kill -9 while the cache fills, evicts and moves objects, 200 times, a quarter of them of the whole node" \
	proof test_cache_kills LARDER_CACHE_KILLS=200
step power-cuts "the power cut, 100 times on ext4 and on xfs, sidecars and logs torn" proof test_power_cuts LARDER_POWER_CUTS=100
step rot "one flipped bit each in bytes, marks, checksums, headers and logs of a tier" proof test_rot.py LARDER_ROT_ROUNDS=100
step scrub "a pass of the scrubber that is set to 256 s" scrub
step memory "10 GiB filled in a memory control group of 256 MiB, half of it a tier, 20 kills" \
	proof test_memory LARDER_FILLED_MIB=10240
step multitudes "200 mounts at once, five times; 10 M files in a folder; 10 M lookups, forgotten in between" \
	proof test_multitudes LARDER_MOUNTS=200 LARDER_MOUNT_ROUNDS=5 LARDER_ENTRIES=10000000 LARDER_LOOKUPS=10000000
step open-files "100,000 small files open, and 30,000 that are passed through, where a process may have 20,000 descriptors" \
	proof more_open_files LARDER_DESCRIPTORS=20000 LARDER_OPEN_FILES=100000
step programs "pyarrow, safetensors, PyTorch, NumPy, Java, ffmpeg" programs
step few-means "30,000 files open where a process may have 20,000 descriptors; a disk of 1 MiB/s" \
	proof "more_open_files or test_slow_disks" LARDER_DESCRIPTORS=20000
step backings "300,000 files passed through at once" proof as_many_files LARDER_BACKINGS=300000
step floors "a floor of the cache beside scans of five tiers, 100,000 reads" proof test_floors LARDER_FLOOR_READS=100000
step cycles "1,000 cycles of up and down; 1,000 of mounting and unmounting by one node" proof cycles LARDER_CYCLES=1000
step sync-kills "kill -9 during a sync, 200 times" proof killed_at_any_point LARDER_SYNC_KILLS=200
step cluster "three masters and three nodes; credentials back within 10 s of all masters' return" \
	proof test_cluster.py LARDER_CREDENTIALS_BACK_S=10
step no-masters "ten minutes without a master: what is pinned stays beside scans" \
	proof what_is_pinned_stays_beside LARDER_MASTERS_ABSENT_S=600
step many-keys "10 M keys, 1,000 changes among them" proof many_keys LARDER_KEYS=10000000
step restart "a million objects on a disk, used by the next process and in the next boot" restart
step overwrites "1,000 objects replaced, deleted or closed while they are read, four stores" proof test_overwrites LARDER_OVERWRITES=1000
step hostile-keys "1 M keys that are no file names, 100,000 of those that a file system takes; 10,000 files read of each" \
	proof test_hostile_keys LARDER_HOSTILE_KEYS=1000000 LARDER_HOSTILE_FILES=100000 LARDER_HOSTILE_SAMPLE=10000
step master-faults "three masters under load are killed, stopped and lose their power: M1 to M3, M10 of docs/design/master-tests.md" \
	scenarios "test_m1_ or test_m2_ or test_m3_ or test_m10_ or is_refuted_by_both"
step master-failpoints "three masters under load die at each failpoint, 50 times: M4 of docs/design/master-tests.md" scenarios test_m4_
step master-wires "three masters under load while their wires fail: M5 to M9 of docs/design/master-tests.md" \
	scenarios "test_m5_ or test_m6_ or test_m8_ or test_m9_"
step master-disks "three masters under load while their disks fail: M11 to M14 of docs/design/master-tests.md" \
	scenarios "test_m11_ or test_m12_ or test_m13_ or test_m14_"
step master-changes "members, programs and clocks change under load, and there is too much of it: M15 to M20 of docs/design/master-tests.md" \
	scenarios "test_master_changes and not test_m24_"
step master-builds "builders die at each step of a new version, and race: M23 of docs/design/master-tests.md" scenarios test_m23_
step master-certificates "certificates end, and are replaced every 30 s, under load: M24 of docs/design/master-tests.md" scenarios test_m24_
step master-scale "100,000 datasets, 5,000 nodes, backups under load" scenarios "test_master_scale or test_master_backups"
step failpoints "masters that die at each point where a disk is between two states, 50 times" failpoints
step chunks "two builders, collections, kill -9 and replaced masters for 600 s: a majority holds every chunk of every version" \
	proof two_builders_collections LARDER_CHUNK_SECONDS=600
step fuzz "each decoder, $seconds s" run_make fuzz B="$build" SECONDS="$seconds" SEED="$seed" FUZZ_JOBS="$(nproc)"
step fuzz-node "the decoders of tiers and of the mounter alone, $seconds s" \
	run_make fuzz B="$build" SECONDS="$seconds" SEED="$seed" FUZZ_JOBS="$(nproc)" ONLY="sidecar journal ops marks"
step fuzz-masters "the decoders of the masters alone, $seconds s" \
	run_make fuzz B="$build" SECONDS="$seconds" SEED="$seed" FUZZ_JOBS="$(nproc)" ONLY="frame wire wal snapshot load entry keeper draft service request backup capability"
step planted "off-by-ones planted in decoders, found by libFuzzer within 120 s" planted
step raft "defects planted in the consensus; our core and etcd's raft in the same groups, 30 histories of 1,000,000 steps" \
	run_make suite-raft B="$build" SEED="$seed" REFEREE_SEEDS=30
step writes "random writes on two nodes under 1,000 faults" proof test_write_model.py LARDER_WRITE_FAULTS=500
step kubernetes "the chart on a cluster of three nodes" proof test_kubernetes.py LARDER_KUBERNETES_FULL=1
step operator "the operator with 1,000 Datasets, and while things go wrong" proof test_operator.py LARDER_KUBERNETES_FULL=1
step sim "simulated masters, 9,900 histories of 91,000 steps" simulate "$seed" 9900 91000
step sim-long "simulated masters, 100 histories of 1,000,000 steps" simulate $((seed + 10000)) 100 1000000
echo "soak: $passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$passed" != 0 ]
