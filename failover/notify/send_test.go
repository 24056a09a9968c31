package notify

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/test/tier"
)

func told(t *testing.T, kind, target string) error {
	t.Helper()
	n := New(Config{Cluster: "shop", Node: "a"})
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(5*time.Second))
	defer cancel()
	return n.tell(ctx, &Job{Alert: "page", Spec: cluster.AlertSpec{Name: "page", Kind: kind, Target: target}, State: Raised,
		Alarm: Alarm{Alarm: alarm.Alarm{Code: "held", Object: "db", Severity: "crit", Text: "db is held", Remedy: "hanode service clear db"}, Since: time.Now()}})
}

func TestAWebhookIsPostedTheAlarm(t *testing.T) {
	status := http.StatusNoContent
	var got Message
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s %s: %v", r.Method, r.Header, err)
		}
		w.WriteHeader(status)
	}))
	defer srv.Close()
	if err := told(t, "webhook", srv.URL); err != nil {
		t.Fatal(err)
	}
	if got.Code != "held" || got.Cluster != "shop" || got.Node != "a" || got.State != Raised || got.Remedy == "" {
		t.Errorf("it was told %+v", got)
	}
	status = http.StatusInternalServerError
	if err := told(t, "webhook", srv.URL); err == nil || !strings.Contains(err.Error(), "500") {
		t.Errorf("an error of the other side counts as told: %v", err)
	}
}

func TestAWebhookThatSendsElsewhereHasTheAlarmOnlyIfItGoesAlong(t *testing.T) {
	got := 0
	mux := http.NewServeMux()
	mux.HandleFunc("/new/secret", func(w http.ResponseWriter, r *http.Request) {
		if b, _ := io.ReadAll(r.Body); r.Method == http.MethodPost && len(b) > 0 {
			got++
		}
	})
	mux.HandleFunc("/{status}/secret", func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.PathValue("status"))
		http.Redirect(w, r, "/new/secret", status)
	})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	for _, status := range []int{301, 302, 303} {
		err := told(t, "webhook", fmt.Sprintf("%s/%d/secret", srv.URL, status))
		if err == nil || !strings.Contains(err.Error(), "update the URL") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%d: %v", status, err)
		}
	}
	if err := told(t, "webhook", srv.URL+"/308/secret"); err != nil || got != 1 {
		t.Errorf("308: %v, %d alarms came", err, got)
	}
	srv.Close()
	if err := told(t, "webhook", srv.URL+"/new/secret"); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("an error tells the secret of the address: %v", err)
	}
}

func TestASyslogGetsOneLineWithItsPriority(t *testing.T) {
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer pc.Close()
	if err := told(t, "syslog", "udp://"+pc.LocalAddr().String()); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2000)
	pc.SetReadDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
	n, _, err := pc.ReadFrom(b)
	line := string(b[:n])
	if err != nil || !strings.HasPrefix(line, "<26>1 2") || !strings.Contains(line, " hanode ") || !strings.Contains(line, " held - crit held db: db is held; do: hanode service clear db") {
		t.Errorf("%v %q", err, line)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	got := make(chan string, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		b, _ := io.ReadAll(c)
		got <- string(b)
	}()
	if err := told(t, "syslog", "tcp://"+l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	length, line, _ := strings.Cut(<-got, " ")
	if length != fmt.Sprint(len(line)) {
		t.Errorf("a length of %s before %d bytes", length, len(line))
	}
}

// The other side speaks as much of RFC 5321 as a mail needs.
func TestMailGoesToTheMachinesOwnServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	got := make(chan string, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		fmt.Fprint(c, "220 mx\r\n")
		r := bufio.NewReader(c)
		var all strings.Builder
		data := false
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			all.WriteString(line)
			switch {
			case data && line == ".\r\n":
				data = false
				fmt.Fprint(c, "250 taken\r\n")
			case data:
			case strings.HasPrefix(line, "DATA"):
				data = true
				fmt.Fprint(c, "354 go on\r\n")
			case strings.HasPrefix(line, "QUIT"): // it closes without a word, as some do: the mail is taken all the same
				got <- all.String()
				return
			default:
				fmt.Fprint(c, "250 ok\r\n")
			}
		}
	}()
	m := Message{State: Raised, Code: "held", Severity: "crit", Object: "db", Text: "db is held", Remedy: "hanode service clear db", Cluster: "shop", Node: "a"}
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(5*time.Second))
	defer cancel()
	if err := send(ctx, l.Addr().String(), "oncall@example.org", &m); err != nil {
		t.Fatal(err)
	}
	mail := <-got
	for _, want := range []string{"RCPT TO:<oncall@example.org>", "Subject: [hanode shop] CRIT held: db is held", "do:          hanode service clear db"} {
		if !strings.Contains(mail, want) {
			t.Errorf("the mail lacks %q:\n%s", want, mail)
		}
	}
}
