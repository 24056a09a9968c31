package web

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"mime/multipart"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// Somebody edits the spec for a while, so that nobody looks at the cluster, and then asks for the plan.
func TestTheFirstLookAfterARestIsNotOld(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(apitest.New())}, "operate")
	f := c.feeds[0]
	f.mu.Lock()
	f.got = time.Now().Add(-calm)
	f.answers["q"] = &answer{value: "of an hour ago", at: time.Now().Add(-time.Hour)}
	f.mu.Unlock()
	if _, body := c.get(t, "/c/lab/"); strings.Contains(body, "Last update from a") || !strings.Contains(body, "data-ask") {
		t.Errorf("the page is grey: %s", body)
	}
	if got, err := ask(t.Context(), f, "q", time.Second, func(context.Context, api.Backend) (string, error) { return "new", nil }); got != "new" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestTheWorstOrdersNeedEveryWordAndAWorldThatStood(t *testing.T) {
	f := apitest.New()
	c := run(t, Config{Clusters: oneCluster(f)}, "admin")
	for form, says := range map[string]string{
		"do=force&service=db&to=b&off=a&typed=db":                          "type &#34;a is off&#34;",
		"do=force&service=db&to=b&off=a&typed=db&typed=a+is+off&seen=99":   "has changed since this plan was made",
		"do=site-failover&service=db&off=paris&typed=db&typed=lyon+is+off": "type &#34;paris is off&#34;",
		"do=site-claim&service=db&off=lyon":                                "type &#34;db&#34;",
		"do=remove&member=b&service=x&typed=x":                             "type &#34;b&#34;",
		"do=apply&text=x&version=1&remove=db":                              "type &#34;db&#34;",
		"do=apply&text=%zz":                                                "form is incomplete",
	} {
		if status, body := answered(t, c.request(t, http.MethodPost, "/c/lab/order", form)); status < 400 || !strings.Contains(body, says) {
			t.Errorf("%s: %d %s", form, status, body)
		}
	}
	if len(f.Orders) > 0 {
		t.Errorf("obeyed: %q", f.Orders)
	}
}

func TestLivePagesAreBoundedAndTextStaysTextInThem(t *testing.T) {
	f := apitest.New()
	f.Do(func(s *api.Status) { s.Cluster.Name = "shop\revent: gone" })
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	resp, err := plainly.Do(c.request(t, http.MethodGet, "/live?at=/c/lab/", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var page string
	for lines := bufio.NewScanner(resp.Body); lines.Scan() && lines.Text() != ""; {
		page += lines.Text()
	}
	if strings.Contains(page, "\r") || !strings.Contains(page, "shop") {
		t.Errorf("%q", page)
	}
	if _, body := c.get(t, "/live?at="+url.QueryEscape("/c/lab/order?do=drain&member=a")); body != "" {
		t.Errorf("a plan is asked for again and again: %s", body)
	}
	c.streams.Add(maxStreams)
	if status, _ := c.get(t, "/live?at=/c/lab/"); status != http.StatusServiceUnavailable {
		t.Errorf("one page too many: %d", status)
	}
}

func TestADecisionIsSavedAsJSONAndAsAPicture(t *testing.T) {
	r := readReplay(t, "node-dead")
	want := r.explain.Decision
	want.TimeLine[0].What, want.TimeLine[0].Note, want.TimeLine[0].Who[0] = markup, markup, markup // as a hook may print
	c := run(t, Config{Clusters: oneCluster(r)}, "operate")
	path := "/c/lab/decision/" + want.ID
	var d api.Decision
	if _, body := c.get(t, path+"?format=json"); json.Unmarshal([]byte(body), &d) != nil || d.Sentence != want.Sentence {
		t.Errorf("as JSON: %s", body)
	}
	var svg struct {
		Text []string `xml:"text"`
	}
	_, body := c.get(t, path+"?format=svg")
	if err := xml.Unmarshal([]byte(body), &svg); err != nil || !strings.Contains(strings.Join(svg.Text, ""), markup) {
		t.Errorf("as SVG: %v, %q", err, svg.Text)
	}
	if _, body := c.get(t, path); strings.Contains(body, "<img") {
		t.Errorf("as a page: %s", body)
	}
}

func TestAReportOfARehearsalIsDrawnOrRefusedInWords(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(apitest.New())}, "read")
	report, err := json.Marshal(map[string]any{"verdict": "pass", "moves": []map[string]any{{"service": markup, "decision": readReplay(t, "node-dead").explain.Decision}}})
	if err != nil {
		t.Fatal(err)
	}
	for file, says := range map[string]string{
		string(report):            "lease: 250 ms",
		"\ufeff" + string(report): "The spec passed the failover test",
		`{"service":"db","node":"b","ready":false,"output":["<img>"]}`: "db would not start on b",
		`{"verdict":"fail","moves":[null]}`:                            "did not pass",
		string(report[:100]):                                           "unexpected end",
		`{"cluster":{}}`:                                               "the file has neither",
		strings.Repeat(" ", api.MaxRequest):                            "too large",
	} {
		var b bytes.Buffer
		form := multipart.NewWriter(&b)
		part, _ := form.CreateFormFile("report", "report.json") // a Buffer takes everything
		_, _ = part.Write([]byte(file))
		form.Close()
		r := c.request(t, http.MethodPost, "/rehearsal", b.String())
		r.Header.Set("Content-Type", form.FormDataContentType())
		if _, body := answered(t, r); !strings.Contains(body, says) || strings.Contains(body, "<img") {
			t.Errorf("%.60q does not give %q: %s", file, says, body)
		}
	}
}
