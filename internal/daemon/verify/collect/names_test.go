package collect

import (
	"net"
	"os"
	"time"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

const tsigSecret = "dGhlIHNlY3JldCBvZiB0aGUgdGVzdA=="

func tsigKey(secret string) string {
	return `key "hanode" { algorithm hmac-sha256; secret "` + secret + `"; };`
}

// withName gives the service a DNS name, on a name server that accepts only correctly signed requests.
func withName(b *bed) {
	if os.Geteuid() == 65534 {
		b.Skip("a key that belongs to the user nobody counts as readable by all users")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	soa, err := dns.NewRR("example.org. 60 IN SOA ns.example.org. admin.example.org. 1 60 60 60 60")
	b.must(err)
	started := make(chan struct{})
	server := &dns.Server{Listener: l, TsigSecret: map[string]string{"hanode.": tsigSecret}, NotifyStartedFunc: func() { close(started) },
		MsgAcceptFunc: func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept },
		Handler: dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
			m := new(dns.Msg).SetReply(r)
			if m.Authoritative = true; r.Opcode == dns.OpcodeQuery && r.Question[0].Qtype == dns.TypeSOA && r.Question[0].Name == "example.org." {
				m.Answer = []dns.RR{soa}
			}
			if w.TsigStatus() != nil {
				m.Rcode = dns.RcodeNotAuth
			} else if sig := r.IsTsig(); sig != nil {
				m.SetTsig(sig.Hdr.Name, sig.Algorithm, 300, time.Now().Unix())
			}
			_ = w.WriteMsg(m)
		})}
	go server.ActivateAndServe()
	<-started
	b.Cleanup(func() { _ = server.Shutdown() })
	b.sv.DNS = []cluster.DNSSpec{{Name: "db.example.org", Server: l.Addr().String(), Key: b.file("tsig.key", tsigKey(tsigSecret)), TTL: 30 * time.Second}}
	b.chmod("tsig.key", 0o600)
	b.st.Names = []api.DNSName{{Done: true}}
}
