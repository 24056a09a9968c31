package arbiter

import (
	"bufio"
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/pki"
)

// maxMessage bounds the bytes of a request or a reply.
const maxMessage = 1 << 20

// request has questions, or else the key that is to replace the token's.
type request struct {
	Questions []ticket.Question `json:"questions,omitempty"`
	JoinKey   ed25519.PublicKey `json:"join_key,omitempty"`
	Sites     []string          `json:"sites,omitempty"`
}

type reply struct {
	Answers []ticket.Answer `json:"answers,omitempty"`
	Refused string          `json:"refused,omitempty"`
}

// lineConn carries one JSON value a line. Each request is answered before the next one is sent.
type lineConn struct {
	net.Conn
	lines *bufio.Scanner
}

func newLineConn(c net.Conn) *lineConn {
	lines := bufio.NewScanner(c)
	lines.Buffer(nil, maxMessage)
	return &lineConn{c, lines}
}

func (c *lineConn) send(v any) error { return json.NewEncoder(c).Encode(v) }

func (c *lineConn) receive(v any) error {
	if !c.lines.Scan() {
		return cmp.Or(c.lines.Err(), io.EOF)
	}
	return json.Unmarshal(c.lines.Bytes(), v)
}

func newSeed() []byte {
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed)
	return seed
}

func publicKey(seed []byte) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
}

// tlsConfig proves the key of seed. Its user must compare the other end's key, with hasKey.
func tlsConfig(seed []byte) (*tls.Config, error) {
	key, blank := ed25519.NewKeyFromSeed(seed), new(x509.Certificate)
	der, err := x509.CreateCertificate(rand.Reader, blank, blank, key.Public(), key)
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, ClientAuth: tls.RequireAnyClientCert,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}, err
}

func hasKey(peer tls.ConnectionState, key ed25519.PublicKey) bool {
	return len(peer.PeerCertificates) > 0 && key.Equal(peer.PeerCertificates[0].PublicKey)
}

// accessOf splits Access into the arbiter's public key and the seed of the caller's key.
func accessOf(a *state.Arbiter) (server ed25519.PublicKey, seed []byte, ok bool) {
	if len(a.Access) != ed25519.PublicKeySize+ed25519.SeedSize || len(a.Addrs) == 0 || a.ID == "" {
		return nil, nil, false
	}
	return a.Access[:ed25519.PublicKeySize], a.Access[ed25519.PublicKeySize:], true
}

func tokenOf(s Seat, address string, server ed25519.PublicKey, seed []byte) string {
	a := state.Arbiter{ID: s.ID, Name: s.Name, Addrs: []string{address}, Access: slices.Concat(server, seed)}
	return pki.ArbiterTokenPrefix + base64.RawURLEncoding.EncodeToString(encodeChecked(a))
}

// ParseToken reads what Add returned. The error never repeats the token.
func ParseToken(text string) (*state.Arbiter, error) {
	if t, err := pki.ParseToken(text); err == nil {
		return nil, errors.New("this is a join token for a " + pki.RoleWord(t.Role) + ", not an arbiter token")
	}
	a := new(state.Arbiter)
	raw, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(strings.TrimSpace(text), pki.ArbiterTokenPrefix))
	whole := decodeChecked(raw, a)
	if _, _, usable := accessOf(a); !whole || !usable {
		return nil, errors.New("the token is damaged or is not an arbiter token")
	}
	return a, nil
}
