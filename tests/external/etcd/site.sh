# shellcheck shell=bash
# Three machines, 127.0.0.1 to 127.0.0.3, that each run a member of etcd and a Synod node. The script that sources this file starts
# again in namespaces of its own, in an empty directory.

if [[ ${1:-} != --isolated ]]; then
	SYNOD=$(realpath "${SYNOD:?must be the path of the synod program}")
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	mkdir "$work/bin" && ln -s "$SYNOD" "$work/bin/synod"
	# All processes end with these namespaces.
	env -i PATH="$work/bin:$PATH" HOME="$work" ETCD="${ETCD:-etcd}" \
		unshare --net --ipc --pid --fork --kill-child --mount-proc "$(realpath "$0")" --isolated
	exit
fi

cd "$HOME" || exit
ip link set lo up
export SYNOD_CONFIG=group.yaml SYNOD_TIMEOUT=180s SYNOD_WAL_SEGMENT_BYTES=8Mi
trap '(($? == 0)) || tail -n 25 ./*.log >&2' EXIT
members=() nodes=()

fail() {
	echo "FAILED: $*" >&2
	exit 1
}

step() { printf '\n== %s (%d s) ==\n' "$1" "$SECONDS"; }

eventually() { # COMMAND...
	local deadline=$((SECONDS + 180))
	until "$@" >attempt.log 2>&1; do
		((SECONDS < deadline)) || fail "timeout: $*"
		sleep 0.5
	done
}

has_lines() { (($(wc -l <"$1") >= $2)); } # FILE COUNT
expect_writes() { eventually has_lines acknowledged $(($(wc -l <acknowledged) + $1)); } # COUNT

has_all() { # FILE: it has every acknowledged write
	! sort acknowledged | comm -23 - <(sort "$1") | sed 's/^/missing: /' | grep .
}

start_etcd() { # SCHEME [FLAG...]
	local n
	export ETCDCTL_ENDPOINTS=$1://127.0.0.1:2379,$1://127.0.0.2:2379,$1://127.0.0.3:2379 ETCDCTL_COMMAND_TIMEOUT=30s ETCDCTL_DIAL_TIMEOUT=30s
	"$ETCD" --version | sed -n 1p
	for n in 1 2 3; do
		"$ETCD" --name "m$n" --data-dir "etcd-$n" --{listen,advertise}-client-urls="$1://127.0.0.$n:2379" \
			--{listen,initial-advertise}-peer-urls="http://127.0.0.$n:2380" \
			--initial-cluster m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380,m3=http://127.0.0.3:2380 "${@:2}" &>"etcd-$n.log" &
		members[n]=$!
		disown
	done
	eventually etcdctl endpoint health
}

describe_group() { # SETTINGS_FOR_ETCD_CLIENTS
	printf 'group: main\nnodes: {n1: 127.0.0.1, n2: 127.0.0.2, n3: 127.0.0.3}\netcd: {%s}\n' "$1" >group.yaml
	synod group certificates &>certificates.log
}

start_group() {
	local n
	for n in 1 2 3; do
		install -D -t "n$n" group.yaml
		install -D -m 600 -t "n$n/tls" "nodes/n$n"/*
		synod node --config "n$n/group.yaml" --name "n$n" --data-dir "n$n/data" --listen "127.0.0.$n" &>>"n$n.log" &
		nodes[n]=$!
	done
	for n in 1 2 3; do eventually curl --fail "http://127.0.0.$n:9090/livez"; done
	synod group init
}

lose_group() {
	kill -KILL "${nodes[@]}"
	wait "${nodes[@]}" 2>/dev/null || true
	rm -r n{1,2,3}/data
}

move() { # FLAG...
	local from=(--from "$ETCDCTL_ENDPOINTS" "$@")
	synod import etcd "${from[@]}" --check
	timeout 10m synod import etcd "${from[@]}" --yes --stop-command \
		"kill -KILL ${members[*]}; for pid in ${members[*]}; do while [ -e /proc/\$pid ]; do sleep 0.01; done; done"
	! kill -0 "${members[@]}" 2>/dev/null || fail "a member of etcd still runs"
	eventually etcdctl endpoint health
}
