#!/bin/sh
# Tests the agent @NAME@ in this directory against the OCF standard. It starts and stops the resource on this machine.

agent=$(dirname "$0")/@NAME@
dir=$(mktemp -d) || exit 1
trap '"$agent" stop >/dev/null 2>&1; rm -rf "$dir"' EXIT

# The parameters for the test.
export OCF_RESKEY_command="sleep 600" OCF_RESKEY_pidfile="$dir/pid"

export OCF_ROOT="${OCF_ROOT:-/usr/lib/ocf}" OCF_RESOURCE_INSTANCE=test OCF_RESKEY_CRM_meta_timeout=2000
failed=0

# expect CODE ACTION DESCRIPTION
expect() {
	timeout 20 "$agent" "$2" >"$dir/output" 2>&1
	code=$?
	if [ $code = "$1" ]; then
		echo "ok: $3"
	else
		echo "FAILED: $3: $2 returned $code, expected $1"
		cat "$dir/output"
		failed=1
	fi
}

# signal NAME STATE sends a signal to the application, and waits until it has that state or is gone.
signal() {
	read -r pid _ <"$dir/pid" && kill -s "$1" "$pid" || return
	while grep -qs "^State:[[:space:]]*[^$2[:space:]]" "/proc/$pid/status"; do sleep 0.1; done
}

expect 0 meta-data "it prints its metadata"
grep -q '</resource-agent>' "$dir/output" || { echo "FAILED: the metadata is incomplete"; failed=1; }
expect 3 no-such-action "it rejects an unknown action"
expect 0 validate-all "it accepts the parameters"
valid=$OCF_RESKEY_command OCF_RESKEY_command=
expect 6 validate-all "it rejects a missing parameter"
OCF_RESKEY_command=$valid
expect 7 monitor "it is stopped at first"
expect 0 stop "it can be stopped while it is stopped"
expect 0 start "it starts"
expect 0 monitor "it is running after the start"
expect 0 start "it can be started while it is running"
signal KILL Z
expect 1 monitor "it detects a killed process"
expect 0 stop "it cleans up after a killed process"
expect 0 start "it starts again"
signal STOP T
expect 1 monitor "it detects a hung process"
expect 0 stop "it stops a hung process"
expect 7 monitor "it is stopped at the end"
exit $failed
