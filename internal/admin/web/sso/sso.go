// Package sso logs users in to the web console with OpenID Connect, and maps their claims to a role.
//
// It uses the authorization code flow with PKCE. github.com/coreos/go-oidc verifies the ID token. A login in progress has no state on the
// server, so anonymous requests cannot use up memory or displace other logins. Instead, the browser holds a random secret in a cookie, and
// the state parameter, the nonce and the PKCE verifier are all derived from it. Only that browser can therefore complete the login.
//
// The provider is first contacted when a user logs in, so the console starts while the provider is down.
package sso

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/hanode/hanode/internal/api"
)

// providerTimeout bounds each request to the provider.
const providerTimeout = 10 * time.Second

// Config describes the provider, and the console's registration there.
type Config struct {
	Issuer       string
	ClientID     string
	ClientSecret string   // "": a public client
	Scopes       []string // in addition to the default ones
	UserClaim    string   // "": email
	Rules        []Rule
}

// Client is safe for concurrent use.
type Client struct {
	cfg      Config
	callback string
	http     *http.Client
	provider atomic.Pointer[oidc.Provider]
}

// Private reports whether nobody on the network can read the traffic to a URL: it uses HTTPS, or stays on this machine.
func Private(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" && u.Hostname() != "" || u.Scheme == "http" && (ip.IsLoopback() || u.Hostname() == "localhost")
}

// New checks cfg. The provider sends browsers back to the URL callback.
func New(cfg Config, callback string) (*Client, error) {
	var problems []error
	if u, err := url.Parse(cfg.Issuer); err != nil || !Private(u) {
		problems = append(problems, fmt.Errorf("invalid --oidc-issuer %.200q: use the provider's https URL", cfg.Issuer))
	}
	if cfg.ClientID == "" {
		problems = append(problems, errors.New("--oidc-client-id is required"))
	}
	if len(cfg.Rules) == 0 {
		problems = append(problems, errors.New("at least one --oidc-role is required, such as --oidc-role operate:groups=oncall"))
	}
	cfg.UserClaim = cmp.Or(cfg.UserClaim, "email")
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ForceAttemptHTTP2: true}
	return &Client{cfg: cfg, callback: callback, http: &http.Client{Timeout: providerTimeout, Transport: transport}}, errors.Join(problems...)
}

// Attempt is what a login carries through the provider.
type Attempt struct {
	Next  string `json:"n,omitempty"` // the page to show afterwards
	Again bool   `json:"a,omitempty"` // the user must authenticate even if the provider has a session
	Salt  string `json:"s"`
}

// Identity is a user whom the provider has authenticated.
type Identity struct {
	User, Role    string
	Subject       string    // the provider's permanent ID of the user
	Authenticated time.Time // when the user last proved who they are; zero: unknown
}

// derive returns a value that only the holder of the secret can compute.
func derive(secret, purpose, payload string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(purpose + " " + payload))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// Begin returns the provider's URL to which the browser with this secret is sent.
func (c *Client) Begin(ctx context.Context, secret string, a Attempt) (string, error) {
	_, config, err := c.discover(oidc.ClientContext(ctx, c.http))
	if err != nil {
		return "", err
	}
	a.Salt = rand.Text()
	encoded, _ := json.Marshal(a) // it has only strings and a bool
	payload := base64.RawURLEncoding.EncodeToString(encoded)
	options := []oauth2.AuthCodeOption{oidc.Nonce(derive(secret, "nonce", payload)), oauth2.S256ChallengeOption(derive(secret, "verifier", payload))}
	if a.Again {
		options = append(options, oauth2.SetAuthURLParam("prompt", "login"), oauth2.SetAuthURLParam("max_age", "0"))
	}
	return config.AuthCodeURL(payload+"."+derive(secret, "state", payload), options...), nil
}

// Finish completes the login from the query of the callback. After an error, it still returns what is known about the attempt and the user.
func (c *Client) Finish(ctx context.Context, secret string, query url.Values) (a Attempt, id Identity, err error) {
	payload, proof, _ := strings.Cut(query.Get("state"), ".")
	encoded, _ := base64.RawURLEncoding.DecodeString(payload) // a bad one is not JSON either
	if secret == "" || !hmac.Equal([]byte(proof), []byte(derive(secret, "state", payload))) || json.Unmarshal(encoded, &a) != nil {
		return Attempt{}, id, api.Denied("this login has expired, or was started in another browser or at another address", "log in again")
	}
	if code := query.Get("error"); code != "" {
		return a, id, api.Denied(strings.TrimSuffix(fmt.Sprintf("the provider reported %.60s: %.200s", code, query.Get("error_description")), ": "), "")
	}
	said, err := c.redeem(oidc.ClientContext(ctx, c.http), query.Get("code"), derive(secret, "verifier", payload), derive(secret, "nonce", payload))
	if err != nil {
		return a, id, err
	}
	id.Subject, _ = said["sub"].(string)
	if id.User, err = said.user(c.cfg.UserClaim); err != nil {
		return a, id, err
	}
	if id.Role = said.role(c.cfg.Rules); id.Role == "" {
		return a, id, api.Denied(id.User+" has no role in this console", "ask an administrator for access")
	}
	if seconds, ok := said["auth_time"].(float64); ok {
		id.Authenticated = time.Unix(min(int64(seconds), time.Now().Unix()), 0) // the provider's clock may be ahead
	} else if a.Again { // some providers never send the time
		id.Authenticated = time.Now()
	}
	return a, id, nil
}

// redeem exchanges the code for an ID token, and returns its claims. The UserInfo endpoint supplies those that the token omits.
func (c *Client) redeem(ctx context.Context, code, verifier, nonce string) (claims, error) {
	provider, config, err := c.discover(ctx)
	if err != nil {
		return nil, err
	}
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(verifier))
	if err != nil {
		return nil, fmt.Errorf("cannot redeem the authorization code: %w", err)
	}
	raw, _ := token.Extra("id_token").(string)
	idToken, err := provider.Verifier(&oidc.Config{ClientID: c.cfg.ClientID}).Verify(ctx, raw)
	var said claims
	if err == nil {
		err = idToken.Claims(&said)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("invalid ID token: %w", err)
	case idToken.Nonce != nonce || idToken.Subject == "" || said["azp"] != nil && !said.has("azp", c.cfg.ClientID):
		return nil, errors.New("the ID token was issued for another login")
	case len(idToken.Audience) > 1 && said["azp"] == nil:
		return nil, errors.New("the ID token has several audiences, and no azp claim that names this client. Remove the other audiences in the provider's settings")
	}
	incomplete := said.lacks(c.cfg.UserClaim) || slices.ContainsFunc(c.cfg.Rules, func(r Rule) bool { return said.lacks(r.Claim) })
	if !incomplete || provider.UserInfoEndpoint() == "" {
		return said, nil
	}
	info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(token))
	var more claims
	if err == nil {
		err = info.Claims(&more)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the user's claims: %w", err)
	case info.Subject != idToken.Subject:
		return nil, errors.New("the UserInfo response is about another user than the ID token")
	}
	said.complete(more)
	return said, nil
}

// discover reads the provider's configuration. After the first success, it uses the saved result.
func (c *Client) discover(ctx context.Context) (*oidc.Provider, *oauth2.Config, error) {
	provider := c.provider.Load()
	if provider == nil {
		var err error
		if provider, err = oidc.NewProvider(ctx, c.cfg.Issuer); err != nil {
			return nil, nil, fmt.Errorf("cannot read the configuration of %s: %w", c.cfg.Issuer, err)
		}
		c.provider.Store(provider)
	}
	var offered struct {
		Scopes []string `json:"scopes_supported"`
	}
	_ = provider.Claims(&offered) // the list is optional
	scopes := append([]string{oidc.ScopeOpenID, "profile", "email"}, c.cfg.Scopes...)
	if slices.Contains(offered.Scopes, "groups") && !slices.Contains(scopes, "groups") { // other providers reject this scope
		scopes = append(scopes, "groups")
	}
	endpoint := provider.Endpoint()
	if c.cfg.ClientSecret == "" {
		endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return provider, &oauth2.Config{ClientID: c.cfg.ClientID, ClientSecret: c.cfg.ClientSecret, Endpoint: endpoint, RedirectURL: c.callback, Scopes: scopes}, nil
}
