package name

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// maxKeyFile bounds the bytes of a key file.
const maxKeyFile = 64 << 10

// tsigKey never leaves this package, and no error quotes the text from which it was read.
type tsigKey struct{ name, algorithm, secret string }

var algorithms = []string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}

// keyToken matches a quoted text, a comment in one of BIND's three forms, a sign or a word.
var keyToken = lazyregexp.New(`"[^"]*"|(?:#|//)[^\r\n]*|/\*(?s:.*?)\*/|[{};"]|[^\s\x{a0}\x{feff}{};"#]+`)

func readKey(path string) (tsigKey, error) {
	if st, err := os.Stat(path); err == nil && (!st.Mode().IsRegular() || st.Size() > maxKeyFile) {
		return tsigKey{}, problem("specify the file created by tsig-keygen", "%s is not a key file", path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return tsigKey{}, problem("copy the key file to every node of both sites, with mode 0600", "cannot read the key file: %v", err)
	}
	key, err := parseKey(string(text))
	if err != nil {
		return tsigKey{}, problem("use a file in the format of `tsig-keygen NAME` that contains the same key as the name server", "invalid key file %s: %v", path, err)
	}
	return key, nil
}

// parseKey reads one key statement in the language of named.conf.
func parseKey(text string) (tsigKey, error) {
	if strings.Contains(text, "\x00") {
		return tsigKey{}, errors.New("the file is UTF-16 or binary; save it as UTF-8")
	}
	var words []string
	for _, w := range keyToken.FindAllString(text, -1) {
		if w != ";" && w[0] != '#' && !strings.HasPrefix(w, "//") && !strings.HasPrefix(w, "/*") {
			words = append(words, strings.Trim(w, `"`))
		}
	}
	switch {
	case len(words) == 0:
		return tsigKey{}, errors.New("the file is empty")
	case len(words) < 8 || !strings.EqualFold(words[0], "key") || words[2] != "{" || words[7] != "}":
		return tsigKey{}, errors.New(`expected the format key "NAME" { algorithm ...; secret "..."; }`)
	case len(words) > 8:
		return tsigKey{}, errors.New("the file must contain exactly one key and nothing else")
	}
	fields := map[string]string{strings.ToLower(words[3]): words[4], strings.ToLower(words[5]): words[6]}
	key := tsigKey{dns.CanonicalName(words[1]), dns.CanonicalName(fields["algorithm"]), strings.Join(strings.Fields(fields["secret"]), "")}
	if _, ok := dns.IsDomainName(words[1]); !ok {
		return tsigKey{}, errors.New("the key name is not a valid DNS name")
	}
	if !slices.Contains(algorithms, key.algorithm) {
		return tsigKey{}, fmt.Errorf("the algorithm must be one of %s", strings.ReplaceAll(strings.Join(algorithms, ", "), ".", ""))
	}
	if raw, err := base64.StdEncoding.DecodeString(key.secret); err != nil || len(raw) == 0 {
		return tsigKey{}, errors.New("the secret is missing or is not valid base64")
	}
	return key, nil
}
