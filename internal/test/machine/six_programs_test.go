package machine

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/miekg/dns"
)

// dialer opens connections from the client's host.
type dialer func(network, addr string) (net.Conn, error)

// program is one of the six, as Debian installs it, with its own unit.
type program struct {
	name, pkg string
	unit      string // that runs it
	enabled   string // what is enabled at boot after its installation
	addr      string // of its service

	each  string // typed on each node before it is protected; its data is made there, and the program runs
	data  []string
	mode  string // of the volumes of data
	check string // what the spec asks it

	// ask is one request of a client: where there is data it writes n. nil: the service has done it.
	ask func(d dialer, addr string, n int) error
	// askEvery is for a program that a busy machine cannot fork as fast as customers ask.
	askEvery time.Duration
	// put writes n on the machine of a client, for a program that ask does not write to.
	put func(client *Machine, addr string, n int) error
	// kept prints all that was written, a number a line, on the active.
	kept string
}

var sixPrograms = []program{
	{
		name: "nginx", pkg: "nginx-light", unit: "nginx.service", enabled: "nginx", addr: "10.77.0.51",
		check: `http = "http://127.0.0.1/"`,
		ask:   askWeb,
	},
	{
		name: "postgresql", pkg: "postgresql", unit: "postgresql@15-main.service", enabled: "postgresql", addr: "10.77.0.52",
		each: `echo "listen_addresses = '*'" >/etc/postgresql/15/main/conf.d/all.conf
echo 'host all all 10.77.0.0/24 trust' >>/etc/postgresql/15/main/pg_hba.conf
systemctl start postgresql@15-main
runuser -u postgres -- psql -c 'create table kept (n bigint)'`,
		data: []string{"/var/lib/postgresql/15/main"}, mode: "sync-on-fsync",
		check: `postgres = "host=/run/postgresql user=postgres"`,
		ask:   askPostgres,
		kept:  `runuser -u postgres -- psql -Atc 'select n from kept'`,
	},
	{
		name: "mariadb", pkg: "mariadb-server", unit: "mariadb.service", enabled: "mariadb", addr: "10.77.0.53",
		each: `printf '[mysqld]\nbind-address = *\nskip-name-resolve\n' >/etc/mysql/mariadb.conf.d/90-all.cnf
systemctl restart mariadb
mariadb -e "create database app; create table app.kept (n bigint); create user app identified by ''; grant all on app.* to app"`,
		data: []string{"/var/lib/mysql"}, mode: "sync-on-fsync",
		check: `exec = ["/usr/bin/mariadb", "-e", "select 1"]`,
		ask:   askMariaDB,
		kept:  `mariadb -N -e 'select n from app.kept'`,
	},
	{
		name: "redis", pkg: "redis-server", unit: "redis-server.service", enabled: "redis-server", addr: "10.77.0.54",
		each: `sed -i 's/^bind .*/bind * -::*/; s/^protected-mode .*/protected-mode no/; s/^appendonly .*/appendonly yes/; s/^appendfsync .*/appendfsync always/' /etc/redis/redis.conf
systemctl restart redis-server`,
		data: []string{"/var/lib/redis"}, mode: "sync-on-fsync",
		check: `exec = ["/usr/bin/redis-cli", "-e", "ping"]`,
		ask:   askRedis,
		kept:  `redis-cli smembers kept`,
	},
	{
		name: "bind", pkg: "bind9", unit: "named.service", enabled: "named", addr: "10.77.0.55",
		each: `echo 'zone "example.org" { type primary; file "/var/lib/bind/example.org"; allow-update { any; }; };' >>/etc/bind/named.conf.local
printf '$TTL 300\n@ SOA ns admin 1 3600 600 86400 300\n@ NS ns\nns A 10.77.0.55\n' >/var/lib/bind/example.org
chown bind: /var/lib/bind/example.org
systemctl restart named`,
		data: []string{"/var/lib/bind"}, mode: "sync",
		check: `dns = "example.org@127.0.0.1"`,
		ask:   askDNS,
		// The zone is its file and its journal. rndc sync answers before it has written the file.
		kept: `named-checkzone -q -i none -j -D -o - example.org /var/lib/bind/example.org | sed -n 's/^n\([0-9]*\)\..*/\1/p'`,
	},
	{
		name: "samba", pkg: "samba", unit: "smbd.service", enabled: "smbd nmbd", addr: "10.77.0.56",
		each: `printf '[files]\n\tpath = /srv/files\n\tread only = no\n\tguest ok = yes\n[global]\n\tnetbios name = files\n' >>/etc/samba/smb.conf
install -d -o nobody /srv/files
systemctl restart smbd`,
		data: []string{"/srv/files", "/var/lib/samba"}, mode: "sync",
		check: `exec = ["/usr/bin/smbcontrol", "smbd", "ping"]`,
		ask:   askSMB, askEvery: 400 * time.Millisecond,
		put: func(client *Machine, addr string, n int) error {
			_, err := client.Try("timeout", "20", "smbclient", "-N", "//"+addr+"/files", "-c", fmt.Sprintf("put /etc/hostname %d", n))
			return err
		},
		kept: `ls /srv/files`,
	},
}

// spec is the program's service.
func (p *program) spec() string {
	var b strings.Builder
	fmt.Fprintf(&b, "service %q {\n  nodes = [\"a\", \"b\"]\n  vip \"%s/24\" {}\n", p.name, p.addr)
	for i, path := range p.data {
		fmt.Fprintf(&b, "  volume \"v%d\" {\n    path = %q\n    mode = %q\n  }\n", i, path, p.mode)
	}
	fmt.Fprintf(&b, "  process \"main\" {\n    systemd = %q\n    stop_timeout = \"5s\"\n  }\n", p.unit) // a hung program takes all of it
	fmt.Fprintf(&b, "  check \"answers\" {\n    %s\n    timeout = \"2s\"\n  }\n}\n", p.check)
	return b.String()
}

func askWeb(d dialer, addr string, _ int) error {
	c, err := d("tcp", addr+":80")
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := fmt.Fprintf(c, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

func askPostgres(d dialer, addr string, n int) error {
	cfg, err := pgconn.ParseConfig("host=" + addr + " user=postgres sslmode=disable")
	if err != nil {
		return err
	}
	cfg.DialFunc = func(_ context.Context, network, addr string) (net.Conn, error) { return d(network, addr) }
	ctx := context.Background() // the dialer sets the deadline
	c, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	_, err = c.Exec(ctx, fmt.Sprintf("insert into kept values (%d)", n)).ReadAll()
	return err
}

func askRedis(d dialer, addr string, n int) error {
	c, err := d("tcp", addr+":6379")
	if err != nil {
		return err
	}
	defer c.Close()
	fmt.Fprintf(c, "SADD kept %d\r\n", n)
	if line, err := bufio.NewReader(c).ReadString('\n'); err != nil || line != ":1\r\n" {
		return fmt.Errorf("redis says %q: %w", line, err)
	}
	return nil
}

// askDNS adds a name to the zone (RFC 2136).
func askDNS(d dialer, addr string, n int) error {
	c, err := d("udp", addr+":53")
	if err != nil {
		return err
	}
	defer c.Close()
	rr, err := dns.NewRR("n" + strconv.Itoa(n) + ".example.org. 300 A 10.77.0.1")
	if err != nil {
		return err
	}
	m := new(dns.Msg).SetUpdate("example.org.")
	m.Insert([]dns.RR{rr})
	conn := &dns.Conn{Conn: c}
	if err := conn.WriteMsg(m); err != nil {
		return err
	}
	r, err := conn.ReadMsg()
	if err != nil {
		return err
	}
	if r.Id != m.Id || r.Rcode != dns.RcodeSuccess {
		return errors.New(dns.RcodeToString[r.Rcode])
	}
	return nil
}

// askSMB begins a session, as every client does: the server says which version of the protocol it speaks (MS-SMB2 2.2.3).
func askSMB(d dialer, addr string, _ int) error {
	c, err := d("tcp", addr+":445")
	if err != nil {
		return err
	}
	defer c.Close()
	m := make([]byte, 4+64+36+2)
	binary.BigEndian.PutUint32(m, uint32(len(m)-4))
	copy(m[4:], "\xfeSMB\x40")
	m[4+14] = 1  // flow: one more credit
	m[4+64] = 36 // size of the request
	m[4+66] = 1  // one version:
	binary.LittleEndian.PutUint16(m[4+100:], 0x0210)
	if _, err := c.Write(m); err != nil {
		return err
	}
	answer := make([]byte, 4+64+6)
	if _, err := io.ReadFull(c, answer); err != nil {
		return err
	}
	if status, version := binary.LittleEndian.Uint32(answer[4+8:]), binary.LittleEndian.Uint16(answer[4+68:]); status != 0 || version != 0x0210 {
		return fmt.Errorf("samba says %#x, version %#x", status, version)
	}
	return nil
}

// askMariaDB logs in without a password and inserts a row, by the protocol that its clients speak.
func askMariaDB(d dialer, addr string, n int) error {
	c, err := d("tcp", addr+":3306")
	if err != nil {
		return err
	}
	defer c.Close()
	r := bufio.NewReader(c)
	packet := func() ([]byte, error) {
		head := make([]byte, 4)
		if _, err := io.ReadFull(r, head); err != nil {
			return nil, err
		}
		b := make([]byte, int(head[0])|int(head[1])<<8|int(head[2])<<16)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, err
		}
		if len(b) == 0 || b[0] == 0xff {
			return nil, fmt.Errorf("mariadb says %q", b)
		}
		return b, nil
	}
	send := func(number byte, b []byte) error {
		_, err := c.Write(append([]byte{byte(len(b)), byte(len(b) >> 8), byte(len(b) >> 16), number}, b...))
		return err
	}
	if _, err := packet(); err != nil { // its greeting
		return err
	}
	const speaks41, secure, plugin, withDB = 0x200, 0x8000, 0x80000, 0x8
	login := binary.LittleEndian.AppendUint32(nil, speaks41|secure|plugin|withDB)
	login = binary.LittleEndian.AppendUint32(login, 1<<24)
	login = append(append(login, 45), make([]byte, 23)...) // utf8mb4
	login = append(login, "app\x00\x00app\x00mysql_native_password\x00"...)
	if err := send(1, login); err != nil {
		return err
	}
	ok, err := packet()
	if err == nil && ok[0] != 0 {
		return fmt.Errorf("mariadb wants another login: %q", ok)
	}
	if err != nil {
		return err
	}
	if err := send(0, fmt.Appendf([]byte{3}, "insert into kept values (%d)", n)); err != nil {
		return err
	}
	_, err = packet()
	return err
}

// answerLimit is how long a client waits for an answer, before it asks anew.
const answerLimit = time.Second
