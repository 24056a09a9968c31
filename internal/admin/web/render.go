package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"html/template"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

//go:embed static templates
var files embed.FS

// assets are the files that browsers load, by the name under which a page asks for them: it holds a digest, so that they can be kept for ever.
var assets, assetNames = readAssets()

func readAssets() (map[string][]byte, map[string]string) {
	byName, names := map[string][]byte{}, map[string]string{}
	entries, err := files.ReadDir("static")
	if err != nil {
		panic(err) // they are in the binary
	}
	for _, e := range entries {
		b, err := files.ReadFile("static/" + e.Name())
		if err != nil {
			panic(err)
		}
		sum := sha256.Sum256(b)
		ext := path.Ext(e.Name())
		name := strings.TrimSuffix(e.Name(), ext) + "." + hex.EncodeToString(sum[:6]) + ext
		byName[name], names[e.Name()] = b, "/static/"+name
	}
	return byName, names
}

func (s *Server) static(w http.ResponseWriter, r *http.Request) {
	b, ok := assets[r.PathValue("name")]
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}[path.Ext(r.URL.Path)])
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	deliver(w, r, http.StatusOK, b)
}

// packer compresses all answers, one at a time: a compressor takes about 1 MiB.
var packer struct {
	sync.Mutex
	to *gzip.Writer
}

// deliver sends a body, compressed where the browser takes that. No such body holds a login.
func deliver(w http.ResponseWriter, r *http.Request, status int, body []byte) {
	w.Header().Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		var b bytes.Buffer
		packer.Lock()
		if packer.to == nil {
			packer.to = gzip.NewWriter(nil)
		}
		packer.to.Reset(&b)
		_, _ = packer.to.Write(body) // a Buffer takes everything
		_ = packer.to.Close()
		packer.Unlock()
		body = b.Bytes()
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // the browser is gone: nobody could be told
}

// templates are parsed when first used: the daemon is the same program, and never needs them.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"static": func(name string) string { return assetNames[name] },
		"span":   func(m api.Millis) string { return ui.Span(m.D()) },
		"size":   human.Bytes[int64], "counted": api.Counted,
		"lower":     strings.ToLower,
		"join":      func(l []string) string { return strings.Join(l, ", ") },
		"clean":     ui.Clean,
		"path":      url.PathEscape,
		"tone":      toneOf,
		"plus":      func(a, b int) int { return a + b },
		"phrases":   func(text string) []phrase { return phrasesOf("", text) },
		"highlight": highlight,
		"output":    ui.OutputText,
	}).ParseFS(files, "templates/*.html"))
})

// view is everything that a page is made of.
type view struct {
	Title    string
	Here     string // its place in the navigation
	At       string // its address, which is asked for again when something has changed
	Visitor  *session
	Version  string
	Facts    any // the cluster's own answer behind the page, for ?format=json
	request  *http.Request
	Clusters int
	NavKey   string // the cluster whose pages the navigation bar lists

	// Of a page about one cluster:
	Key               string
	Name              string
	Sight             sight
	Head              ui.Head
	Age               string
	Why               string     // nobody may press a button now; "": who may, may
	Alarms, Incidents badgeCount // that are not acknowledged
	Orders            []*running
	opts              ui.Options
	feed              *feed
	role              string
	fresh             bool // the login is recent enough for typed orders

	Body template.HTML
}

// region is a ResponseWriter that wants only what changes of a page: see live.
type region struct {
	header http.Header
	body   bytes.Buffer
	live   bool // a page was written, and it is one that changes by itself
}

func (g *region) Header() http.Header         { return g.header }
func (g *region) WriteHeader(int)             {}
func (g *region) Write(b []byte) (int, error) { return g.body.Write(b) }

// show answers with a page: the template called name is its content.
func (s *Server) show(w http.ResponseWriter, status int, v *view, name string, data any) {
	if v.Facts != nil && v.request.URL.Query().Get("format") == "json" {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v.Facts) // the browser is gone: nobody could be told
		return
	}
	var b bytes.Buffer
	if err := templates().ExecuteTemplate(&b, name, struct {
		*view
		Data any
	}{v, data}); err != nil {
		s.failed(w, err)
		return
	}
	v.Body = template.HTML(b.String()) // made by a template just now
	whole := "page"
	g, again := w.(*region)
	if again {
		whole = "region"
	}
	b.Reset()
	if err := templates().ExecuteTemplate(&b, whole, v); err != nil {
		s.failed(w, err)
		return
	}
	html := rooted(s.root(v.request), b.Bytes())
	if again {
		g.body, g.live = *bytes.NewBuffer(html), v.At != ""
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	deliver(w, v.request, status, html)
}

func (s *Server) failed(w http.ResponseWriter, err error) {
	s.cfg.Log.Error("cannot render page", "err", err)
	http.Error(w, "This page could not be displayed. Run hanode status in a terminal instead.", http.StatusInternalServerError)
}

// bare answers with a page for those who are not logged in.
func (s *Server) bare(w http.ResponseWriter, r *http.Request, status int, name string, data any) {
	var b bytes.Buffer
	if err := templates().ExecuteTemplate(&b, name, data); err != nil {
		s.failed(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(rooted(s.root(r), b.Bytes()))
}

// rooted puts root in front of every absolute link of a rendered page. Templates write links as if the console were served
// at "/". Text of users cannot match, because templates escape its quotation marks.
func rooted(root string, html []byte) []byte {
	if root == "" {
		return html
	}
	for _, name := range []string{"href", "src", "action", "data-root", "data-running", "data-applied"} {
		start := " " + name + `="`
		html = bytes.ReplaceAll(html, []byte(start+"/"), []byte(start+template.HTMLEscapeString(root)+"/"))
	}
	return html
}

// view is the frame of a page about one cluster; nil: there is none of that name, and the browser was told.
func (s *Server) view(w http.ResponseWriter, r *http.Request, here string) *view {
	f := s.feed(r.PathValue("cluster"))
	if f == nil {
		s.missing(w, r, "This console has no cluster with that name.")
		return nil
	}
	v := s.frame(r, here)
	v.role = s.roleOf(v.Visitor, f)
	f = f.seenBy(v.role)
	v.feed, v.Key, v.NavKey, v.Name, v.Sight = f, f.Key, f.Key, f.Name, f.lookAfresh(r.Context())
	v.fresh = s.cfg.Now().Sub(v.Visitor.authenticated) < freshFor
	v.Age = ui.Age(v.Sight.Age)
	v.Orders = visible(f, f.orders.recent())
	if st := v.Sight.Status; st != nil {
		v.Facts = st
		v.Name, v.Head, v.opts.Now = st.Cluster.Name, ui.HeadOf(st), st.At.Time
		v.Incidents, v.Alarms = openProblems(st)
	}
	if v.Sight.Old {
		v.Why = "the connection to the cluster is lost"
	}
	v.Title = v.Name
	if r.Method != http.MethodGet {
		v.still()
	}
	return v
}

func (s *Server) frame(r *http.Request, here string) *view {
	v := &view{request: r, Here: here, At: r.URL.RequestURI(), Visitor: sessionOf(r), Version: s.cfg.Version, Clusters: len(s.feeds), opts: ui.Options{Zone: s.cfg.Zone, Now: time.Now(), ShowZone: true}}
	if len(s.feeds) == 1 {
		line := s.feeds[0].line()
		v.NavKey, v.Name, v.Incidents, v.Alarms = line.Key, line.Name, line.Incidents, line.Alarms
	}
	return v
}

// Path is the address of a page of this cluster.
func (v *view) Path(segments ...string) string {
	path := "/c/" + url.PathEscape(v.Key)
	for _, segment := range segments {
		path += "/" + url.PathEscape(segment)
	}
	return path
}

// still is for a page that is not sent again: somebody types on it, or it was made by a form.
func (v *view) still() { v.At = "" }

func (s *Server) missing(w http.ResponseWriter, r *http.Request, why string) {
	v := s.frame(r, "")
	v.Title = "Not found"
	s.show(w, http.StatusNotFound, v, "missing", why)
}

// Clock is a time as every page shows it.
func (v *view) Clock(t api.Time) string { return v.opts.Clock(t.Time) }

// Refused is why the cluster does not answer, in the words of a terminal.
func (v *view) Refused() *api.Error { return v.Sight.Failed }

// With is the address of this page with one value of its query set, or removed if it is empty.
func (v *view) With(name, value string) string {
	q := v.request.URL.Query()
	if q.Set(name, value); value == "" {
		q.Del(name)
	}
	return "?" + q.Encode()
}

// toneOf says how the state of a link, a check, a copy or a site is meant. Only known words are good.
func toneOf(state string) string {
	switch state {
	case "up", "ok", "all", "connected", "follows", "running", "announced":
		return "good"
	case "down", "failed", "silent", "expired":
		return "bad"
	}
	return "warn"
}

// Role is what the visitor may do on the cluster of this page.
func (v *view) Role() string { return v.role }
