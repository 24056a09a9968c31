# The replication script of MariaDB 10.11. docs/guides/other-replication.md defines the actions.
# A position is the sum of the sequence numbers of all GTID domains. Semisynchronous replication waits for any one standby, so there must be only one.
set -euo pipefail

sql() { mariadb --batch --loose-skip-print-query-on-error --protocol=socket "$@"; }

# Binary logs and replication keep working after a power loss, and a standby stops at the first difference.
settings="SET sql_mode = NO_BACKSLASH_ESCAPES, sql_log_bin = 0;
SET GLOBAL server_id = $((4800 + HANODE_NODE_NUMBER)), gtid_strict_mode = ON, sync_binlog = 1, innodb_flush_log_at_trx_commit = 1,
  rpl_semi_sync_slave_kill_conn_timeout = 1;"
# With AFTER_SYNC, one session waits for a group of commits, and killing that session acknowledges the others.
semi_sync="rpl_semi_sync_master_timeout = 4294967295000, rpl_semi_sync_master_wait_no_slave = ON, rpl_semi_sync_master_wait_point = AFTER_COMMIT"
password="'${HANODE_PASSWORD//\'/\'\'}'"
no_filters="a filter would keep commits from the standby; remove binlog_do_db, binlog_ignore_db and all replicate_ filters from both nodes"

on_primary() { MYSQL_PWD=$HANODE_PASSWORD sql --protocol=tcp --host="$primary" --port="$HANODE_PORT" --user=hanode_replication --connect-timeout=2 -N "$@"; }

fail() {
	echo "$2"
	exit "$1"
}

# merge sets gtids to the last GTID of each domain in its arguments, and sum to their position.
merge() {
	local gtid IFS=,
	local -A last=()
	for gtid in $*; do [[ -z $gtid ]] || last[${gtid%%-*}]=$gtid; done
	sum=0 gtids="${last[*]}"
	for gtid in "${last[@]}"; do sum=$((sum + ${gtid##*-})); done
}

# read_status fills the array s with the columns of its results. An error message can contain any text of a query, so --batch must escape it.
read_status() {
	local text header row names values i
	text=$(sql 2>&1 -e "SELECT @@read_only read_only, @@datadir datadir, @@gtid_binlog_pos logged, @@gtid_slave_pos replayed, @@log_bin AND @@log_slave_updates logs,
		CONCAT(@@replicate_do_db, @@replicate_do_table, @@replicate_ignore_db, @@replicate_ignore_table, @@replicate_wild_do_table, @@replicate_wild_ignore_table) filters;
		SHOW SLAVE STATUS; SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master%'; SHOW GLOBAL STATUS LIKE 'Com_start_slave'") ||
		fail "$([[ $text == *'ERROR 20'* ]] && echo 1 || echo 3)" "$text"
	declare -gA s=()
	while IFS= read -r header; do
		if [[ $header == @(Rpl_semi_sync|Com)_* ]]; then
			s[${header%$'\t'*}]=${header#*$'\t'}
		elif [[ $header == read_only* || $header == Slave_IO_State* ]] && IFS= read -r row; then
			mapfile -t -d $'\t' names <<<"$header"$'\t'
			mapfile -t -d $'\t' values <<<"$row"$'\t'
			for i in "${!names[@]}"; do s[${names[i]}]=${values[i]}; done
		fi
	done <<<"$text"
	[[ ${s[logs]} == 1 && ${s[logged]}${s[replayed]}${s[Gtid_IO_Pos]:-} != *[!0-9,-]* ]] || fail 3 "MariaDB must run with --log-bin and --log-slave-updates"
	merge "${s[Gtid_IO_Pos]:-}"
	position=$sum
	merge "${s[replayed]}" "${s[logged]}"
	applied=$sum
	skipped=${s[datadir]}/hanode-skipped
	# Filters and sql_slave_skip_counter take effect when the replay is started, and leave no trace. This script uses START ALL SLAVES.
	if [[ ${s[read_only]} != @(0|OFF) && (-n ${s[filters]} && ${s[Slave_SQL_Running]:-} == Yes || ${s[Com_start_slave]} != 0) ]]; then distrust; fi
}

# distrust records that this standby may have skipped commits.
distrust() { [[ -e $skipped ]] || { touch "$skipped" && sync "${s[datadir]}"; }; }

case $1 in
status)
	read_status
	state=connecting waits=no pending= why=${s[Last_SQL_Error]:-${s[Last_IO_Error]:-}}
	[[ ${s[Rpl_semi_sync_master_status]} != ON ]] || waits=yes
	[[ ${s[Rpl_semi_sync_master_wait_sessions]} == 0 ]] || pending=${s[Rpl_semi_sync_master_yes_tx]}
	if [[ ${s[read_only]} == @(0|OFF) ]]; then
		state=primary position=$applied
	elif [[ -e $skipped ]]; then
		state=broken why="this standby may have skipped commits, because of a replication filter or a manual START SLAVE"
	elif [[ ${s[Last_IO_Errno]:-} == 1236 || ${s[Slave_SQL_Running]:-} == No && ${s[Last_SQL_Errno]} != 0 ]]; then
		state=broken
	elif [[ ${s[Slave_SQL_Running]:-} != Yes ]]; then
		state=idle
	elif [[ ${s[Slave_IO_Running]} == Yes ]]; then
		state=streaming
	fi
	printf 'state=%s position=%s applied=%s waits=%s pending=%s\n%s\n' "$state" "$position" "$applied" "$waits" "$pending" "${why%% Query: *}"
	;;
follow)
	primary=$2
	sql -e "STOP SLAVE"
	read_status
	log=$(on_primary -e "SHOW MASTER STATUS")
	if [[ -n ${s[filters]} || $log != *$'\t\t' ]]; then
		distrust
		fail 1 "$no_filters"
	fi
	[[ ! -e $skipped ]] || exit 0 # the state broken leads to a clone
	sql <<-END
		$settings
		RESET SLAVE ALL;
		SET GLOBAL read_only = ON, rpl_semi_sync_master_enabled = OFF, rpl_semi_sync_slave_enabled = ON;
		SET GLOBAL gtid_slave_pos = '$gtids';
		CHANGE MASTER TO master_host = '$2', master_port = $HANODE_PORT, master_user = 'hanode_replication', master_password = $password,
		  master_use_gtid = slave_pos, master_connect_retry = 1;
		START ALL SLAVES;
	END
	;;
promote)
	read_status
	if [[ ${s[Slave_SQL_Running]:-} == Yes ]]; then
		sql -e "STOP SLAVE IO_THREAD"
		read_status
		if [[ $(sql -N -e "SELECT MASTER_GTID_WAIT('${s[Gtid_IO_Pos]}', 1)") != 0 ]]; then
			# A reader's transaction can block the replay.
			sql -N -e "SELECT CONCAT('KILL ', id, ';') FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler')
				AND EXISTS (SELECT 1 FROM information_schema.processlist WHERE user = 'system user' AND state LIKE 'Waiting for % lock')" | sql --force || true
			exit 0 # hanode calls again
		fi
	elif [[ $2 != @(idle|broken) ]]; then
		fail 1 "the standby has stopped replaying"
	fi
	rm -f "$skipped"
	# The server is writable before it stops being a standby, because it would otherwise report the state idle.
	sql <<-END
		$settings
		CREATE OR REPLACE USER hanode_replication IDENTIFIED BY $password;
		GRANT REPLICATION SLAVE, BINLOG MONITOR, RELOAD, SELECT, SHOW VIEW, TRIGGER, EVENT ON *.* TO hanode_replication;
		SET GLOBAL $semi_sync, rpl_semi_sync_master_enabled = ('$3' = 'yes'), read_only = OFF;
		STOP SLAVE;
		RESET SLAVE ALL;
	END
	;;
wait | block)
	# The replay of a standby would wait too, so promote turns this on.
	sql -e "SET GLOBAL $semi_sync, rpl_semi_sync_master_enabled = ('$*' <> 'wait' AND NOT @@read_only)"
	;;
clone)
	primary=$2
	log=$(on_primary -e "SHOW MASTER STATUS")
	[[ $log == *$'\t\t' ]] || fail 1 "$no_filters"
	floats=$(on_primary -e "SELECT CONCAT_WS('.', table_schema, table_name, column_name) FROM information_schema.columns c JOIN information_schema.tables USING (table_schema, table_name)
		WHERE data_type = 'float' AND numeric_scale IS NULL AND table_type <> 'VIEW' AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') LIMIT 1")
	[[ -z $floats ]] || fail 1 "a clone would round the FLOAT column $floats; change all FLOAT columns to DOUBLE, or keep MariaDB on a volume"
	# A view whose table is gone cannot be created, and would end the dump.
	mapfile -t invalid < <(on_primary --raw -e "SELECT CONCAT('--ignore-table=', table_schema, '.', table_name)
		FROM information_schema.views WHERE security_type = 'DEFINER' AND table_schema <> 'sys'
		AND (table_schema, table_name) NOT IN (SELECT table_schema, table_name FROM information_schema.columns)")

	# A temporary server in the new directory loads a dump. hanode kills it if this script fails.
	options=(--datadir="$3" --skip-log-bin --skip-log-slave-updates --expire-logs-days=0 --innodb-flush-log-at-trx-commit=0)
	mariadb-install-db "${options[@]}" --skip-test-db --skip-name-resolve --auth-root-socket-user="$(id -un)" >/dev/null
	PATH=$PATH:/usr/sbin mariadbd "${options[@]}" --max-allowed-packet=1G --skip-networking --skip-slave-start --socket="$3/clone.sock" --pid-file="$3/clone.pid" 2>"$3/clone.log" &
	until sql --socket="$3/clone.sock" -e "" 2>/dev/null; do
		kill -0 $! 2>/dev/null || fail 1 "$(tail -n 3 "$3/clone.log")"
		sleep 0.1
	done
	MYSQL_PWD=$HANODE_PASSWORD mariadb-dump --protocol=tcp --host="$primary" --port="$HANODE_PORT" --user=hanode_replication "${invalid[@]}" --max-allowed-packet=1G \
		--all-databases --routines --events --dump-history --single-transaction --master-data --gtid | sql --socket="$3/clone.sock" --max-allowed-packet=1G
	# The dump has the position of the binary log, which lacks the domains that the primary has only from its own clone.
	inherited=$(on_primary -e "SELECT @@gtid_slave_pos")
	dumped=$(sql --socket="$3/clone.sock" -N -e "SELECT @@gtid_slave_pos")
	merge "$inherited" "$dumped"
	sql --socket="$3/clone.sock" -e "RESET SLAVE ALL; SET GLOBAL gtid_slave_pos = '$gtids'"
	kill $!
	wait $!
	rm "$3/clone.log"
	;;
*) exit 2 ;;
esac
