package lab

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

// siteSpec is a web server whose files are on both nodes.
const siteSpec = `service "web" {
  nodes = ["a", "b"]
  vip "10.77.0.50/24" {}
  volume "site" { path = "/srv/site" }
  process "nginx" { start = ["/usr/sbin/nginx", "-c", "/etc/site.conf"] }
  check "page" { tcp = "10.77.0.50:80" }
}
`

const siteConf = `daemon off;
user root;
error_log stderr;
events {}
http { access_log off; server { listen 80; root /srv/site; } }
`

// answered ends a client that asks. The service may have moved meanwhile, and was there all the time.
func answered(t *testing.T, client func() (int, time.Duration)) {
	t.Helper()
	answers, longest := client()
	t.Logf("%d answers, the longest time between two of them %v", answers, longest)
	if longest > 10*time.Second || answers == 0 {
		t.Errorf("%d answers, and for %v nobody served", answers, longest)
	}
}

// asks has a client ask a web server all the time, until the returned function is called: it tells how many answers there were, and the longest time between two.
func asks(t *testing.T, from *nstest.NS, server string) func() (answers int, longest time.Duration) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	var answers int
	var longest time.Duration
	go func() {
		defer close(ended)
		from.Do(func() error {
			last := time.Now()
			defer func() { longest = max(longest, time.Since(last)) }() // a silence that has not ended
			for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
				if get(server) == nil {
					now := time.Now()
					answers, longest, last = answers+1, max(longest, now.Sub(last)), now
				}
			}
			return nil
		})
	}()
	return func() (int, time.Duration) {
		cancel()
		<-ended
		return answers, longest
	}
}

// get asks once. Whoever is not there is asked anew at once: a lost packet would be sent again only after a second.
func get(server string) error {
	c, err := net.DialTimeout("tcp", server, 50*time.Millisecond)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
	if _, err := io.WriteString(c, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	b, err := io.ReadAll(c)
	if err == nil && !bytes.HasPrefix(b, []byte("HTTP/1.1 200 ")) {
		err = errors.New("another page")
	}
	return err
}
