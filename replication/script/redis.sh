# The replication script of Redis 7. docs/guides/other-replication.md defines the actions.
set -euo pipefail
export REDISCLI_AUTH=$HANODE_PASSWORD

cli() { redis-cli -e -p "$HANODE_PORT" "$@"; }

case $1 in
status)
	text=$(cli info replication persistence 2>&1) || true
	declare -A info
	while IFS=: read -r key value; do [[ -z $value ]] || info[$key]=$value; done <<<"${text//$'\r'/}"
	if [[ ! -v info[role] ]]; then
		echo "$text"
		[[ $text == *'Could not connect'* ]] && exit 1 || exit 3
	fi
	[[ ${info[loading]} == 0 ]] || { echo "Redis is loading its data"; exit 1; }
	state=connecting position=${info[slave_repl_offset]:-} why=
	if [[ ${info[role]} == master ]]; then
		state=primary position=${info[master_repl_offset]}
	elif [[ ${info[master_port]} == 0 ]]; then
		state=idle
	elif [[ ${info[master_link_status]} == up ]]; then
		state=streaming
		# After a full resynchronization, a restart would load the old data until the append-only file has been rewritten.
		if [[ ${info[aof_rewrite_in_progress]}${info[aof_rewrite_scheduled]} != 00 && $(cli client list type master) =~ \ age=([0-9]+) ]] &&
			((BASH_REMATCH[1] <= info[aof_current_rewrite_time_sec] + 2)); then
			state=connecting
		fi
	elif [[ ${info[master_sync_in_progress]} == 0 && $(cli role) != *handshake* ]]; then
		why="Redis is not connected to ${info[master_host]}. Check bind, the firewall and that requirepass is the same on all nodes"
	fi
	printf 'state=%s position=%s\n%s\n' "$state" "$position" "$why"
	;;
follow)
	printf %s "$HANODE_PASSWORD" | cli -x config set masterauth
	cli client unpause
	cli config set replica-read-only yes repl-diskless-load disabled
	cli replicaof "$2" "$HANODE_PORT"
	cli client kill type master # a connection to an earlier run of that node can look alive for a minute
	;;
promote)
	# Without a backlog, the position would not advance.
	cli config set appendfsync always repl-backlog-ttl 0 repl-diskless-sync-delay 0
	cli replicaof no one
	;;
wait | block)
	# A write cannot wait for a standby, so it waits until hanode no longer needs that.
	if [[ $* == wait ]]; then cli client unpause; else cli client pause 31536000000 write; fi
	;;
clone) ;; # Redis copies the primary when it follows it
*) exit 2 ;;
esac
