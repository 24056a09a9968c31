# A primary and its standby, as PAF leaves them after a stop: both have standby.signal.
arguments=config.crm
prepare() {
  echo "listen_addresses = '*'" >> /etc/postgresql/15/main/postgresql.conf
  printf 'host %s samenet %s\n' 'postgres,replication hanode_replication' scram-sha-256 'all postgres' trust >> /etc/postgresql/15/main/pg_hba.conf
}
fill() {
  pg_ctlcluster 15 main start
  runuser -u postgres -- psql -c 'create table numbers as select 0 as n'
  runuser -u postgres -- pg_basebackup -c fast -D /var/lib/postgresql/15/copy
  pg_ctlcluster 15 main stop
  cd /var/lib/postgresql/15
  runuser -u postgres -- touch main/standby.signal copy/standby.signal
  tar -C copy -c . | ssh b 'cd /var/lib/postgresql/15/main && rm -r ./* && tar -x && pg_ctlcluster 15 main start && pg_ctlcluster 15 main stop'
  pg_ctlcluster 15 main start
  pg_ctlcluster 15 main stop
}
sql() { timeout 5 psql -h $1 -U postgres -Atc "$2"; }
put() { sql 10.77.0.51 "insert into numbers values ($1)"; }
get() { [ "$(sql 10.77.0.52 "select count(distinct n) from numbers where n in (0, $1)")" = 2 ]; }
