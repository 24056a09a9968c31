# The replication script of MariaDB 10.11. docs/guides/replication-scripts.md defines the actions.
# A position is the sequence number of a GTID. Semisynchronous replication waits for any one standby, so there must be only one.
set -euo pipefail

sql() { mariadb --batch --loose-skip-print-query-on-error --protocol=socket "$@"; }

# Binary logs and replication keep working after a power loss, and a standby stops at the first difference.
settings="SET sql_mode = NO_BACKSLASH_ESCAPES, sql_log_bin = 0;
SET GLOBAL server_id = $((4800 + HANODE_NODE_NUMBER)), gtid_strict_mode = ON, sync_binlog = 1, innodb_flush_log_at_trx_commit = 1,
  rpl_semi_sync_slave_kill_conn_timeout = 1;"
password="'${HANODE_PASSWORD//\'/\'\'}'"

read_status() {
	local text key value
	text=$(sql --vertical -e "SELECT @@read_only read_only, @@gtid_binlog_pos logged, @@gtid_slave_pos applied, @@log_bin AND @@log_slave_updates logs;
		SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_status'; SHOW SLAVE STATUS")
	declare -gA s
	while read -r key value; do [[ $key != *: ]] || s[${key%:}]=$value; done <<<"$text"
	if [[ ${s[logs]} != 1 || ${s[logged]}${s[applied]} == *,* ]]; then
		echo "MariaDB must run with --log-bin and --log-slave-updates, and use one GTID domain"
		exit 1
	fi
	local logged=${s[logged]##*-} replayed=${s[applied]##*-} received=${s[Gtid_IO_Pos]:-}
	applied=$((logged > replayed ? logged : replayed)) received=${received##*-}
	position=$((received > applied ? received : applied))
}

case $1 in
status)
	read_status
	state=connecting waits=no why=${s[Last_SQL_Error]:-${s[Last_IO_Error]:-}}
	[[ ${s[Value]} != ON ]] || waits=yes
	if [[ ${s[read_only]} == @(0|OFF) ]]; then
		state=primary position=$applied
	elif [[ ${s[Last_IO_Errno]:-} == 1236 || ${s[Slave_SQL_Running]:-} == No && ${s[Last_SQL_Errno]} != 0 ]]; then
		state=broken
	elif [[ ${s[Slave_SQL_Running]:-} != Yes ]]; then
		state=idle
	elif [[ ${s[Slave_IO_Running]} == Yes ]]; then
		state=streaming
	fi
	printf 'state=%s position=%s applied=%s waits=%s\n%s\n' "$state" "$position" "$applied" "$waits" "$why"
	;;
follow)
	sql <<-END
		$settings
		STOP SLAVE;
		RESET SLAVE ALL;
		SET GLOBAL read_only = ON, rpl_semi_sync_master_enabled = OFF, rpl_semi_sync_slave_enabled = ON;
		SET GLOBAL gtid_slave_pos = IF(@@gtid_binlog_pos = '', @@gtid_slave_pos, @@gtid_binlog_pos);
		CHANGE MASTER TO master_host = '$2', master_port = $HANODE_PORT, master_user = 'hanode_replication', master_password = $password,
		  master_use_gtid = slave_pos, master_connect_retry = 1;
		START SLAVE;
	END
	;;
promote)
	read_status
	if [[ ${s[Slave_SQL_Running]:-} == Yes ]]; then
		sql -e "STOP SLAVE IO_THREAD"
		read_status
		[[ $(sql -N -e "SELECT MASTER_GTID_WAIT('${s[Gtid_IO_Pos]}', 2)") == 0 ]] || exit 0 # hanode calls again
	fi
	# The server is writable before it stops being a standby, because it would otherwise report the state idle.
	sql <<-END
		$settings
		CREATE OR REPLACE USER hanode_replication IDENTIFIED BY $password;
		GRANT REPLICATION SLAVE, BINLOG MONITOR, RELOAD, SELECT, SHOW VIEW, TRIGGER, EVENT ON *.* TO hanode_replication;
		SET GLOBAL read_only = OFF;
		STOP SLAVE;
		RESET SLAVE ALL;
	END
	;;
wait | block)
	enabled=ON
	[[ $* != wait ]] || enabled=OFF
	sql -e "SET GLOBAL rpl_semi_sync_master_timeout = 4294967295000, rpl_semi_sync_master_wait_no_slave = ON,
		rpl_semi_sync_master_wait_point = AFTER_SYNC, rpl_semi_sync_master_enabled = $enabled"
	;;
clone)
	# A temporary server in the new directory loads a dump. hanode kills it if this script fails.
	local_server=(--datadir="$3" --skip-log-bin --skip-log-slave-updates --innodb-flush-log-at-trx-commit=0)
	mariadb-install-db "${local_server[@]}" --skip-test-db --skip-name-resolve --auth-root-socket-user="$(id -un)" >/dev/null
	PATH=$PATH:/usr/sbin mariadbd "${local_server[@]}" --skip-networking --skip-slave-start --socket="$3/clone.sock" --pid-file="$3/clone.pid" 2>"$3/clone.log" &
	until sql --socket="$3/clone.sock" -e "" 2>/dev/null; do
		kill -0 $! 2>/dev/null || { tail -n 3 "$3/clone.log"; exit 1; }
		sleep 0.1
	done
	MYSQL_PWD=$HANODE_PASSWORD mariadb-dump --host="$2" --port="$HANODE_PORT" --user=hanode_replication --max-allowed-packet=1G \
		--all-databases --routines --events --single-transaction --master-data --gtid | sql --socket="$3/clone.sock" --max-allowed-packet=1G
	sql --socket="$3/clone.sock" -e "RESET SLAVE ALL"
	kill $!
	wait $!
	rm "$3/clone.log"
	;;
*) exit 2 ;;
esac
