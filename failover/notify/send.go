package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/wneessen/go-mail"
)

// tell tells one alert of one alarm, in the way that the alert's kind asks for.
func (n *Notifier) tell(ctx context.Context, j *Job) error {
	m := message(&n.cfg, j)
	switch j.Spec.Kind {
	case "webhook":
		return post(ctx, j.Spec.Target, &m)
	case "syslog":
		return write(ctx, j.Spec.Target, &m)
	case "console":
		return display(ctx, j.Spec.Target, &m)
	case "mail":
		return send(ctx, mailServer, j.Spec.Target, &m)
	}
	return n.cfg.Exec(ctx, j.Spec.Account, j.Spec.Argv, m.env(), m.json())
}

// hooks follows a redirect only if the alarm goes along: after 301 to 303 the next request would be a GET without it.
var hooks = &http.Client{CheckRedirect: func(next *http.Request, before []*http.Request) error {
	if next.Method != http.MethodPost {
		return http.ErrUseLastResponse
	}
	if len(before) >= 10 {
		return errors.New("stopped after 10 redirects")
	}
	return nil
}}

// post sends the alarm as JSON; an answer of 200 to 299 means told. Errors name the server only, because the path of a
// webhook is often its secret.
func post(ctx context.Context, to string, m *Message) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(m.json()))
	if err != nil {
		return errors.New("invalid webhook URL; use the form https://host/path")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "hanode-alert")
	resp, err := hooks.Do(req)
	if err != nil {
		if u := new(url.Error); errors.As(err, &u) {
			err = u.Err
		}
		return fmt.Errorf("%s: %w", req.URL.Host, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 && resp.StatusCode < 400 {
		return fmt.Errorf("%s returned %s with a redirect to %s; update the URL in the alert", req.URL.Host, resp.Status, place(resp))
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxText)) // it is only a remark
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return fmt.Errorf("%s returned %s %s", req.URL.Host, resp.Status, plain(string(body)))
	}
	return nil
}

// place is where a redirect leads, without the path.
func place(resp *http.Response) string {
	u, err := resp.Location()
	if err != nil {
		return "an unknown location"
	}
	return u.Scheme + "://" + u.Host
}

// localLog is where the machine's own syslog listens; see syslog(3).
const localLog = "/dev/log"

// priority is that of the facility daemon (3) with the severity of RFC 5424, table 2.
func (m *Message) priority() int {
	const daemon = 3 * 8
	switch {
	case m.State == Over:
		return daemon + 5
	case m.Severity == "info":
		return daemon + 6
	case m.Severity == "warn":
		return daemon + 4
	}
	return daemon + 2
}

func (m *Message) sentence() string {
	text := fmt.Sprintf("%s %s %s: %s; do: %s", m.Severity, m.Code, m.Object, m.Text, m.Remedy)
	if m.Incident != "" {
		text += " [" + m.incident() + "]"
	}
	return text
}

// incident names the incident, with its link.
func (m *Message) incident() string {
	return strings.TrimSpace("incident " + m.Incident + " " + m.URL)
}

// write sends one syslog message: to the machine's own syslog as that expects it (RFC 3164), over the network as RFC 5424, in one datagram or, on TCP,
// behind its length (RFC 6587).
func write(ctx context.Context, target string, m *Message) error {
	now := time.Now()
	network, addr, ok := strings.Cut(target, "://")
	text := fmt.Sprintf("<%d>%s hanode[%d]: %s", m.priority(), now.Format(time.Stamp), os.Getpid(), m.sentence())
	if !ok {
		network, addr = "unixgram", localLog
	} else {
		host, err := os.Hostname()
		if err != nil {
			host = "-"
		}
		text = fmt.Sprintf("<%d>1 %s %s hanode %d %s - %s", m.priority(), now.Format("2006-01-02T15:04:05.000Z07:00"), host, os.Getpid(), word(m.Code), m.sentence())
	}
	if network == "tcp" {
		text = fmt.Sprintf("%d %s", len(text), text)
	}
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return fmt.Errorf("syslog: %w", err)
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		_ = c.SetWriteDeadline(deadline)
	}
	_, err = io.WriteString(c, text)
	return err
}

// word is a MSGID: at most 32 characters without a space.
func word(s string) string {
	if s = strings.ReplaceAll(s, " ", "-"); s == "" {
		return "-"
	}
	return s[:min(len(s), 32)]
}

// mailServer takes the mail: the machine's own, which knows where to send it and keeps it while the network is away.
const mailServer = "127.0.0.1:25"

// mailName is the name of this machine as other mail servers know it (RFC 5321 section 2.3.5 wants a resolvable, fully
// qualified one): what /etc/mailname says, else the resolver's full name for the host, else the host's name.
func mailName(ctx context.Context) string {
	if b, err := os.ReadFile("/etc/mailname"); err == nil {
		if name := strings.TrimSpace(string(b)); name != "" && !strings.ContainsAny(name, " \t\n@") {
			return name
		}
	}
	host, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	if strings.Contains(host, ".") {
		return host
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if full, err := net.DefaultResolver.LookupCNAME(ctx, host); err == nil && strings.Contains(strings.TrimSuffix(full, "."), ".") {
		return strings.TrimSuffix(full, ".")
	}
	return host
}

func send(ctx context.Context, server, to string, m *Message) error {
	host := mailName(ctx)
	msg := mail.NewMsg()
	if err := msg.From("hanode@" + host); err != nil {
		if err := msg.From("hanode@localhost"); err != nil {
			return err
		}
	}
	if err := msg.To(to); err != nil {
		return err
	}
	msg.Subject(fmt.Sprintf("[hanode %s] %s %s: %s", m.Cluster, strings.ToUpper(m.Severity), m.Code, m.Text))
	msg.SetDate()
	msg.SetMessageID()
	body := fmt.Sprintf("%s\n\ndo:          %s\nobject:      %s\nsince:       %s\nreported by: %s (%s)\n", m.Text, m.Remedy, m.Object, m.Since, m.Node, m.State)
	if m.Incident != "" {
		body += "part of:     " + m.incident() + "\n"
	}
	msg.SetBodyString(mail.TypeTextPlain, body)
	addr, err := net.ResolveTCPAddr("tcp", server)
	if err != nil {
		return err
	}
	// No name in a certificate fits a loopback address.
	c, err := mail.NewClient(addr.IP.String(), mail.WithPort(addr.Port), mail.WithHELO(host), mail.WithTLSPolicy(mail.TLSOpportunistic),
		mail.WithTLSConfig(&tls.Config{InsecureSkipVerify: addr.IP.IsLoopback(), ServerName: addr.IP.String()}))
	if err != nil {
		return err
	}
	// A server that has taken the message may close the connection as it likes.
	if err := c.DialAndSendWithContext(ctx, msg); err != nil && !msg.IsDelivered() {
		return fmt.Errorf("the local mail server (%s) did not accept the message: %w", server, err)
	}
	return nil
}

// maxText bounds each text of a message, in bytes.
const maxText = 1024

// Message is what a program reads on its stdin, and what a webhook is sent. Its keys are only ever added to.
type Message struct {
	State    string `json:"state"` // raised, repeated, over
	Code     string `json:"code"`
	Severity string `json:"severity"`
	Object   string `json:"object"`
	Text     string `json:"text"`
	Remedy   string `json:"remedy"`
	Since    string `json:"since,omitempty"` // RFC 3339
	Cluster  string `json:"cluster,omitempty"`
	Node     string `json:"node,omitempty"` // that tells
	Alert    string `json:"alert"`

	Incident string  `json:"incident,omitempty"` // its ID, if the alarm is part of one
	URL      string  `json:"url,omitempty"`      // of the incident in the console, if the spec has console_url
	Alarms   []Count `json:"alarms,omitempty"`   // all active alarms of the incident
}

// message is what an alert is told.
func message(cfg *Config, j *Job) Message {
	m := Message{State: j.State, Code: plain(j.Alarm.Code), Severity: plain(j.Alarm.Severity), Object: plain(j.Alarm.Object), Text: plain(j.Alarm.Text), Remedy: plain(j.Alarm.Remedy),
		Cluster: cfg.Cluster, Node: cfg.Node, Alert: j.Alert, Incident: j.Incident, URL: plain(j.URL), Alarms: j.Counts}
	if j.State == Over {
		m.Text = "over: " + m.Text
	}
	if !j.Alarm.Since.IsZero() {
		m.Since = j.Alarm.Since.Format(time.RFC3339Nano)
	}
	return m
}

// env is the message in the environment of a program.
func (m *Message) env() (out []string) {
	for _, kv := range [][2]string{{"STATE", m.State}, {"CODE", m.Code}, {"SEVERITY", m.Severity}, {"OBJECT", m.Object}, {"TEXT", m.Text}, {"REMEDY", m.Remedy}} {
		out = append(out, "HANODE_ALARM_"+kv[0]+"="+kv[1])
	}
	if m.Incident != "" {
		out = append(out, "HANODE_ALARM_INCIDENT="+m.Incident, "HANODE_ALARM_URL="+m.URL)
	}
	return out
}

// json is the message as one line.
func (m *Message) json() []byte {
	b, err := json.Marshal(m)
	if err != nil {
		panic("notify: " + err.Error()) // strings and numbers only
	}
	return append(b, '\n')
}

// plain makes a text fit for an environment (no NUL), a terminal and one line.
func plain(s string) string {
	s = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s[:min(len(s), 2*maxText)], "?"))
	return strings.ToValidUTF8(s[:min(len(s), maxText)], "")
}
