#!/bin/sh
# OCF resource agent @PROVIDER@:@NAME@. It runs a command in the background.
#
# Adapt start, stop and healthy to your application, and run ./@NAME@.test. Then install the agent on each node:
#
#   install -D -m 755 @NAME@ /usr/lib/ocf/resource.d/@PROVIDER@/@NAME@
#
# and add it to a service:
#
#   process "app" {
#     ocf    = "@PROVIDER@:@NAME@"
#     effect = "processes" # remove this line if the agent mounts, exports or configures anything
#     params = { command = "/usr/local/bin/app --foreground" }
#   }

OCF_SUCCESS=0 OCF_ERR_GENERIC=1 OCF_ERR_ARGS=2 OCF_ERR_UNIMPLEMENTED=3 OCF_ERR_INSTALLED=5 OCF_ERR_CONFIGURED=6 OCF_NOT_RUNNING=7

command=${OCF_RESKEY_command:-}
pidfile=${OCF_RESKEY_pidfile:-/run/resource-agents/${OCF_RESOURCE_INSTANCE:-@NAME@}.pid}

metadata() {
	cat <<'END'
<?xml version="1.0"?>
<resource-agent name="@NAME@" version="1.0">
  <version>1.1</version>
  <longdesc lang="en">Runs a command in the background and monitors its process.</longdesc>
  <shortdesc lang="en">Manages @NAME@</shortdesc>
  <parameters>
    <parameter name="command" required="1">
      <longdesc lang="en">The program and its arguments, separated by spaces. The program must stay in the foreground.</longdesc>
      <shortdesc lang="en">Command to run</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="pidfile">
      <longdesc lang="en">Where the agent records the process. Defaults to a file in /run/resource-agents.</longdesc>
      <shortdesc lang="en">PID file</shortdesc>
      <content type="string"/>
    </parameter>
  </parameters>
  <actions>
    <action name="start" timeout="20s"/>
    <action name="stop" timeout="20s"/>
    <action name="monitor" timeout="20s" interval="10s" depth="0"/>
    <action name="validate-all" timeout="5s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
END
}

# fail CODE REASON exits with a reason that the cluster manager displays.
fail() {
	printf 'ocf-exit-reason:%s\n' "$2" >&2
	exit "$1"
}

# started PID prints the start time of a live process. It tells our process from a later one with the same PID.
started() {
	sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | awk '$1 != "Z" { print $20 }'
}

# running succeeds if the recorded process exists. It sets pid.
running() {
	[ -f "$pidfile" ] && read -r pid since <"$pidfile" && [ -n "$since" ] && [ "$(started "$pid")" = "$since" ]
}

# healthy succeeds if the application works. Send it a real request here, so that a hung process is detected.
healthy() {
	! grep -q '^State:.*stopped' "/proc/$pid/status"
}

validate() {
	[ -n "$command" ] || fail $OCF_ERR_CONFIGURED "the parameter command is required"
	command -v "${command%% *}" >/dev/null || fail $OCF_ERR_INSTALLED "${command%% *} is not installed"
}

# monitor must distinguish running, cleanly stopped and failed.
monitor() {
	[ -f "$pidfile" ] || return $OCF_NOT_RUNNING
	running || fail $OCF_ERR_GENERIC "the process has exited"
	healthy || fail $OCF_ERR_GENERIC "process $pid is not responding"
}

# start must succeed if the application already runs. It should not return until monitor would succeed.
start() {
	validate
	running && return $OCF_SUCCESS
	mkdir -p "$(dirname "$pidfile")" && : >"$pidfile" || fail $OCF_ERR_GENERIC "cannot write $pidfile"
	set -f
	$command </dev/null &
	echo "$! $(started $!)" >"$pidfile"
	until running && healthy; do
		running || fail $OCF_ERR_GENERIC "the process exited during startup"
		sleep 0.1
	done
}

# stop must succeed if the application is already stopped. It escalates to SIGKILL after half of the timeout.
stop() {
	tenths=$((${OCF_RESKEY_CRM_meta_timeout:-20000} / 200))
	running && kill -TERM "$pid"
	while running; do
		[ $((tenths -= 1)) -gt 0 ] || kill -KILL "$pid"
		sleep 0.1
	done
	rm -f "$pidfile" || fail $OCF_ERR_GENERIC "cannot remove $pidfile"
}

[ $# = 1 ] || fail $OCF_ERR_ARGS "usage: $0 start|stop|monitor|validate-all|meta-data"
case $1 in
start | stop | monitor) "$1" ;;
validate-all) validate ;;
meta-data) metadata ;;
*) exit $OCF_ERR_UNIMPLEMENTED ;;
esac
