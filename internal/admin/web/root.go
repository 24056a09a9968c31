package web

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/web/sso"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// plainPath matches a path that needs no escaping in a URL, a page or a cookie.
var plainPath = lazyregexp.New(`^(/[A-Za-z0-9._~-]+)*$`)

// parseURL reads the address at which browsers reach the console. The result has no trailing slash and no default port.
func (s *Server) parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	invalid := func(why string) error { return fmt.Errorf("invalid --url %.200q: %s", text, why) }
	switch {
	case err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "?#"):
		return nil, invalid("expected an address such as https://ops.example.org/hanode")
	case !sso.Private(u):
		return nil, invalid("use https, or anyone on the network could take over a user's session")
	case !plainPath.MatchString(u.EscapedPath()) || u.Path != "" && path.Clean(u.Path) != u.Path:
		return nil, invalid("the path may contain only letters, digits and the characters . _ ~ -")
	}
	if first := firstSegment(u.Path); first != "" && slices.Contains(s.topLevel(), first) {
		return nil, invalid("the console uses the path /" + first + " for its own pages, so choose another one")
	}
	u.Host = strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return u, nil
}

// firstSegment returns "c" for "/c/lab" and for "GET /c/{cluster}".
func firstSegment(path string) string {
	_, rest, _ := strings.Cut(path, "/")
	first, _, _ := strings.Cut(rest, "/")
	return first
}

// topLevel lists the first segments of the console's own paths. A root with such a name could not be told from a page.
func (s *Server) topLevel() []string {
	names := []string{"static", "login", "logout", "live"}
	for pattern := range s.pagesOf() {
		names = append(names, firstSegment(pattern))
	}
	return names
}

// root returns the path below which a browser reaches the console: "" or, for example, "/hanode".
func (s *Server) root(*http.Request) string { return s.url.Path }

// belowRoot removes the root from the path of a request. A proxy may have done so already.
func (s *Server) belowRoot(next http.Handler) http.Handler {
	root := s.url.Path
	if root == "" {
		return next
	}
	stripped := http.StripPrefix(root, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == root:
			http.Redirect(w, r, root+"/", http.StatusSeeOther)
		case strings.HasPrefix(r.URL.Path, root+"/"):
			stripped.ServeHTTP(rootedRedirects{w, root}, r)
		default:
			next.ServeHTTP(rootedRedirects{w, root}, r)
		}
	})
}

// rootedRedirects adds the root to the redirects that http.ServeMux makes on its own, such as the one for a missing trailing slash.
type rootedRedirects struct {
	http.ResponseWriter
	root string
}

func (w rootedRedirects) WriteHeader(status int) {
	if to := w.Header().Get("Location"); strings.HasPrefix(to, "/") && !strings.HasPrefix(to, w.root+"/") {
		w.Header().Set("Location", w.root+to)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController flush live pages.
func (w rootedRedirects) Unwrap() http.ResponseWriter { return w.ResponseWriter }
