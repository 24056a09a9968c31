package main

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/hanode/hanode/internal/admin/web/sso"
	"github.com/hanode/hanode/internal/api"
)

// maxClientSecret bounds the file that holds the client secret.
const maxClientSecret = 4096

// oidcOptions are the flags of hanode web for a login with OpenID Connect.
type oidcOptions struct {
	sso.Config
	secretFile string
	roles      []string
}

func (o *oidcOptions) register(f *pflag.FlagSet) {
	f.StringVar(&o.Issuer, "oidc-issuer", "", "issuer `URL` of the OpenID Connect provider")
	f.StringVar(&o.ClientID, "oidc-client-id", "", "client `ID` of the console at the provider")
	f.StringVar(&o.secretFile, "oidc-client-secret-file", "", "`FILE` with the client secret; omit it for a public client")
	f.StringArrayVar(&o.roles, "oidc-role", nil, "give a role to the users whose claim has a value, as `ROLE:CLAIM=VALUE` (repeatable)")
	f.StringVar(&o.UserClaim, "oidc-user-claim", "", "`CLAIM` that holds the user name (default email)")
	f.StringArrayVar(&o.Scopes, "oidc-scope", nil, "additional `SCOPE` to request (repeatable)")
}

// config returns nil if none of the flags is set.
func (o oidcOptions) config() (*sso.Config, error) {
	if reflect.ValueOf(o).IsZero() {
		return nil, nil
	}
	for _, text := range o.roles {
		rule, err := sso.ParseRule(text)
		if err != nil {
			return nil, api.Errorf(api.CodeUsage, "invalid --oidc-role: %w", err)
		}
		o.Rules = append(o.Rules, rule)
	}
	if o.secretFile != "" {
		var err error
		if o.ClientSecret, err = readClientSecret(o.secretFile); err != nil {
			return nil, api.Errorf(api.CodeUsage, "cannot use --oidc-client-secret-file: %w", err)
		}
	}
	return &o.Config, nil
}

// readClientSecret refuses a file that every user can read or change. A group may read it, so that root can own the file.
func readClientSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o006 != 0 {
		return "", fmt.Errorf("every user can read or change %s; restrict it with chmod o-rw", path)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxClientSecret+1))
	secret := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if err == nil && (secret == "" || len(text) > maxClientSecret || strings.ContainsFunc(secret, unicode.IsControl)) {
		err = fmt.Errorf("%s must contain only the secret, as one line of UTF-8 text of at most %d bytes", path, maxClientSecret)
	}
	return secret, err
}
