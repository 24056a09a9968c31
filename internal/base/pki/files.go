package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/smallfile"
)

// Names of the files in a directory of certificates.
const (
	CAKeyFile   = "ca.key"
	CAFile      = "ca.crt"
	KeyFile     = "node.key"
	CertFile    = "node.crt"
	nextKeyFile = "node.key.next" // of a certificate that is being replaced; see Replace
	maxFile     = 256 << 10
	maxCerts    = 8
	pemKey      = "PRIVATE KEY" // released name
	pemCert     = "CERTIFICATE"
	secretsMode = 0o600
)

// ErrReadableByOthers is what ReadSecret returns, wrapped, for a file with a wrong mode or owner.
var ErrReadableByOthers = errors.New("other users may have read this secret")

// WriteSecret writes data to path with mode 0600, atomically and durably: after an error or a crash the old file is still
// there, whole.
func WriteSecret(path string, data []byte) error {
	if err := smallfile.Replace(path, data, secretsMode); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// ReadSecret reads a file that only its owner, this process's user, may read; it refuses any other, symbolic links too.
func ReadSecret(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot read the secret: %w", err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, fmt.Errorf("cannot read %s: not a regular file", path)
	}
	if st.Mode&0o177 != 0 || int(st.Uid) != os.Geteuid() {
		return nil, fmt.Errorf("%s has mode %04o and owner %d, so %w; set its mode to 0600 and its owner to %d, and replace it if anyone else had access",
			path, st.Mode&0o7777, st.Uid, ErrReadableByOthers, os.Geteuid())
	}
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("cannot read %s: the file is larger than %d bytes", path, maxFile)
	}
	return data, nil
}

// EncodeKey is the PEM form of a private key: a secret.
func EncodeKey(key crypto.Signer) ([]byte, error) { return encodeKey(key) }

// DecodeKey reads what EncodeKey wrote.
func DecodeKey(data []byte) (crypto.Signer, error) { return parseKey(data) }

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

func readKey(path string) (crypto.Signer, error) {
	data, err := ReadSecret(path)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

func parseKey(data []byte) (crypto.Signer, error) {
	b, _ := pem.Decode(data)
	if b == nil || b.Type != pemKey {
		return nil, errors.New("no private key found")
	}
	key, err := x509.ParsePKCS8PrivateKey(b.Bytes)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the key cannot be used for signing")
	}
	return signer, nil
}

// EncodeCerts is the PEM form of certs.
func EncodeCerts(certs ...*x509.Certificate) []byte {
	var out []byte
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: c.Raw})...)
	}
	return out
}

// DecodeCerts reads one to eight certificates in PEM form.
func DecodeCerts(data []byte) ([]*x509.Certificate, error) {
	var out []*x509.Certificate
	for len(out) < maxCerts {
		var b *pem.Block
		if b, data = pem.Decode(data); b == nil {
			break
		}
		if b.Type != pemCert {
			return nil, fmt.Errorf("expected a certificate, found %q", b.Type)
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("no certificate found")
	}
	return out, nil
}

// ParseCert reads one certificate in DER form.
func ParseCert(der []byte) (*x509.Certificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the certificate: %w", err)
	}
	return c, nil
}

func readCerts(path string) ([]*x509.Certificate, error) {
	data, err := ReadSecret(path) // not secret, but whoever can change it decides who is a member
	if err != nil {
		return nil, err
	}
	certs, err := DecodeCerts(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return certs, nil
}

// Save writes the authority's key and certificate into dir.
func (a *Authority) Save(dir string) error {
	key, err := encodeKey(a.key)
	if err != nil {
		return fmt.Errorf("cannot encode the CA key: %w", err)
	}
	if err := WriteSecret(filepath.Join(dir, CAKeyFile), key); err != nil {
		return err
	}
	return WriteSecret(filepath.Join(dir, CAFile), EncodeCerts(a.Cert))
}

// LoadAuthority reads what Save wrote. A member without the key gets an error that is os.ErrNotExist: it cannot sign.
func LoadAuthority(dir, clusterID string) (*Authority, error) {
	key, err := readKey(filepath.Join(dir, CAKeyFile))
	if err != nil {
		return nil, err
	}
	certs, err := readCerts(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	for _, c := range certs {
		if belongs(c, key) {
			return &Authority{ClusterID: clusterID, Cert: c, key: key}, nil
		}
	}
	return nil, fmt.Errorf("%s does not match any certificate in %s; restore both from the same backup", CAKeyFile, filepath.Join(dir, CAFile))
}

// Identity is a member's own certificate with its key and the authorities that it trusts.
type Identity struct {
	Subject Subject
	Cert    *x509.Certificate
	Key     crypto.Signer
	CAs     []*x509.Certificate // the one that signed Cert first
}

// Save writes the identity into dir, the key first, so that a certificate never stands beside a missing key.
func (i *Identity) Save(dir string) error {
	key, err := encodeKey(i.Key)
	if err != nil {
		return fmt.Errorf("cannot encode the key of %s: %w", i.Subject.Name, err)
	}
	if err := WriteSecret(filepath.Join(dir, KeyFile), key); err != nil {
		return err
	}
	if err := WriteSecret(filepath.Join(dir, CAFile), EncodeCerts(i.CAs...)); err != nil {
		return err
	}
	return WriteSecret(filepath.Join(dir, CertFile), EncodeCerts(i.Cert))
}

// LoadIdentity reads what Save and Replace wrote, also while Replace is at work or after it was cut off. It does not judge the certificate's
// validity.
func LoadIdentity(dir string) (*Identity, error) {
	id, err := loadIdentity(dir)
	if err != nil {
		id, err = loadIdentity(dir) // the files may have been replaced between two of the reads
	}
	return id, err
}

func loadIdentity(dir string) (*Identity, error) {
	cas, err := readCerts(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	certs, err := readCerts(filepath.Join(dir, CertFile))
	if err != nil {
		return nil, err
	}
	key, err := readKey(filepath.Join(dir, KeyFile))
	if err != nil {
		return nil, err
	}
	if next, err := readKey(filepath.Join(dir, nextKeyFile)); err == nil && belongs(certs[0], next) {
		key = next
	}
	return NewIdentity(certs[0], key, cas)
}

func belongs(cert *x509.Certificate, key crypto.Signer) bool {
	pub, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && pub.Equal(key.Public())
}

// Replace puts a renewed identity in the place of the one in dir. The writing of the certificate is the moment of the change: cut off before it, the
// old identity is there whole, and after it the new one, whose key LoadIdentity finds beside the old key.
func (i *Identity) Replace(dir string) error {
	if err := finishReplace(dir); err != nil { // an earlier one was cut off
		return err
	}
	key, err := encodeKey(i.Key)
	if err != nil {
		return fmt.Errorf("cannot encode the key of %s: %w", i.Subject.Name, err)
	}
	if err := WriteSecret(filepath.Join(dir, nextKeyFile), key); err != nil {
		return err
	}
	if err := WriteSecret(filepath.Join(dir, CertFile), EncodeCerts(i.Cert)); err != nil {
		return err
	}
	return finishReplace(dir)
}

// finishReplace makes the key that belongs to the certificate the only one.
func finishReplace(dir string) error {
	next := filepath.Join(dir, nextKeyFile)
	key, err := readKey(next)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	certs, err2 := readCerts(filepath.Join(dir, CertFile))
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	if !belongs(certs[0], key) {
		return nil // its certificate never came; the next Replace writes over it
	}
	if err := os.Rename(next, filepath.Join(dir, KeyFile)); err != nil {
		return fmt.Errorf("cannot replace the key: %w", err)
	}
	return smallfile.SyncDir(dir)
}

// NewIdentity puts an identity together and checks that its parts belong to each other.
func NewIdentity(cert *x509.Certificate, key crypto.Signer, cas []*x509.Certificate) (*Identity, error) {
	if !belongs(cert, key) {
		return nil, fmt.Errorf("the certificate of %q does not match the private key", cert.Subject.CommonName)
	}
	if len(cert.URIs) != 1 {
		return nil, fmt.Errorf("the certificate of %q is not a member certificate", cert.Subject.CommonName)
	}
	s, err := ParseURI(cert.URIs[0])
	if err != nil {
		return nil, err
	}
	for n, ca := range cas {
		if cert.CheckSignatureFrom(ca) == nil {
			cas[0], cas[n] = cas[n], cas[0]
			return &Identity{Subject: s, Cert: cert, Key: key, CAs: cas}, nil
		}
	}
	return nil, fmt.Errorf("the certificate of %s was not signed by any of the %d trusted CAs", s.Name, len(cas))
}

// TLS is the identity as crypto/tls wants it, the authority's certificate behind the member's: a joining member knows the
// authority only by its fingerprint.
func (i *Identity) TLS() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{i.Cert.Raw, i.CAs[0].Raw}, PrivateKey: i.Key, Leaf: i.Cert}
}

// KeyPEM is the authority's private key as Save writes it, for another node that shall be able to sign. It is the cluster's greatest
// secret: whoever has it can make members.
func (a *Authority) KeyPEM() ([]byte, error) { return encodeKey(a.key) }

// ParseAuthority puts together what KeyPEM and the authority's certificate say.
func ParseAuthority(clusterID string, keyPEM []byte, cert *x509.Certificate) (*Authority, error) {
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("invalid CA key: %w", err)
	}
	if !belongs(cert, key) {
		return nil, errors.New("the CA key does not match the CA certificate")
	}
	return &Authority{ClusterID: clusterID, Cert: cert, key: key}, nil
}
