// Package browser drives a real Chromium for tests, by mouse and keyboard, and judges its pages.
package browser

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Browser is a real Chromium, asked through its debugging pipe.
type Browser struct {
	cmd  *exec.Cmd
	to   *os.File
	mu   sync.Mutex
	next int
	wait map[int]chan reply
	told func(method string, params json.RawMessage)
}

type reply struct {
	Result json.RawMessage `json:"result"`
	Error  *struct {
		Message string `json:"message"`
	} `json:"error"`
}

// Need finds the browser, HANODE_CHROMIUM or one on the path, or skips the test.
func Need(t *testing.T) string {
	for _, name := range []string{os.Getenv("HANODE_CHROMIUM"), "chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); name != "" && err == nil {
			return path
		}
	}
	t.Skip("needs Chromium: apt-get install chromium, or name one with HANODE_CHROMIUM")
	return ""
}

// patience bounds each wait. It is long, for machines that are busy.
const patience = 90 * time.Second

// Start runs a browser until the test ends. Without Chromium the test is skipped.
func Start(t *testing.T) *Browser {
	t.Helper()
	path := Need(t)
	profile, err := os.MkdirTemp("", "browser")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage",
		"--hide-scrollbars", "--no-proxy-server", "--remote-debugging-pipe", "--user-data-dir=" + profile}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // without it Chromium does not start as root
	}
	in, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	from, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	b := &Browser{cmd: exec.Command(path, append(args, "about:blank")...), to: to, wait: map[int]chan reply{}}
	b.cmd.ExtraFiles = []*os.File{in, out}
	if err := b.cmd.Start(); err != nil {
		t.Skipf("Chromium does not start here: %v", err)
	}
	in.Close()
	out.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.listen(from)
	}()
	t.Cleanup(func() {
		_, _ = b.call("", "Browser.close", nil)
		ended := time.AfterFunc(10*time.Second, func() { _ = b.cmd.Process.Kill() })
		_ = b.cmd.Wait()
		ended.Stop()
		to.Close()
		<-done
		from.Close()
		os.RemoveAll(profile)
	})
	return b
}

func (b *Browser) listen(from *os.File) {
	r := bufio.NewReaderSize(from, 1<<20)
	for {
		line, err := r.ReadBytes(0)
		if err != nil {
			break
		}
		var m struct {
			ID     int             `json:"id"`
			Method string          `json:"method"`
			Params json.RawMessage `json:"params"`
			reply
		}
		if json.Unmarshal(line[:len(line)-1], &m) != nil {
			continue
		}
		b.mu.Lock()
		c, told := b.wait[m.ID], b.told
		delete(b.wait, m.ID)
		b.mu.Unlock()
		if c != nil {
			c <- m.reply
		} else if told != nil && m.Method != "" {
			told(m.Method, m.Params)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.wait {
		close(c)
	}
	b.wait = nil
}

func (b *Browser) call(session, method string, params any) (json.RawMessage, error) {
	b.mu.Lock()
	if b.wait == nil {
		b.mu.Unlock()
		return nil, errors.New("the browser has ended")
	}
	b.next++
	c := make(chan reply, 1)
	b.wait[b.next] = c
	m := map[string]any{"id": b.next, "method": method}
	if params != nil {
		m["params"] = params
	}
	if session != "" {
		m["sessionId"] = session
	}
	line, err := json.Marshal(m)
	if err == nil {
		_, err = b.to.Write(append(line, 0))
	}
	b.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case r, ok := <-c:
		switch {
		case !ok:
			return nil, errors.New("the browser has ended")
		case r.Error != nil:
			return nil, fmt.Errorf("%s: %s", method, r.Error.Message)
		}
		return r.Result, nil
	case <-time.After(3 * patience): // axe-core computes for seconds of a whole processor
		return nil, fmt.Errorf("%s: no answer", method)
	}
}

// Tab is one page of it.
type Tab struct {
	*testing.T
	b       *Browser
	session string
	mu      sync.Mutex
	said    []string // errors of scripts, and what the policy has refused
}

// Object is the parameters of a request.
type Object map[string]any

// Open makes a tab that counts as looked at, also beside others.
func (b *Browser) Open(t *testing.T, url string) *Tab {
	t.Helper()
	p := &Tab{T: t, b: b}
	var own struct{ BrowserContextID string } // cookies and connections of its own, as another person has
	p.decode(p.Do("Target.createBrowserContext", nil), &own)
	var target struct{ TargetID string }
	p.decode(p.Do("Target.createTarget", Object{"url": "about:blank", "browserContextId": own.BrowserContextID}), &target)
	var s struct{ SessionID string }
	p.decode(p.Do("Target.attachToTarget", Object{"targetId": target.TargetID, "flatten": true}), &s)
	p.session = s.SessionID
	b.mu.Lock()
	b.told = func(method string, params json.RawMessage) {
		if method == "Runtime.exceptionThrown" || method == "Log.entryAdded" {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.said = append(p.said, string(params))
		}
	}
	b.mu.Unlock()
	for _, d := range []string{"Page", "Runtime", "Log"} {
		p.Do(d+".enable", nil)
	}
	p.Do("Emulation.setFocusEmulationEnabled", Object{"enabled": true})
	if url != "" {
		p.Visit(url)
	}
	t.Cleanup(func() {
		_, _ = b.call("", "Target.disposeBrowserContext", Object{"browserContextId": own.BrowserContextID})
	})
	return p
}

func (p *Tab) decode(b json.RawMessage, into any) {
	p.Helper()
	if err := json.Unmarshal(b, into); err != nil {
		p.Fatal(err)
	}
}

// Do sends a request of the DevTools protocol.
func (p *Tab) Do(method string, params any) json.RawMessage {
	p.Helper()
	r, err := p.b.call(p.session, method, params)
	if err != nil {
		p.Fatal(err)
	}
	return r
}

// Visit opens an address and waits until its page is there.
func (p *Tab) Visit(url string) {
	p.Helper()
	p.JS("window.left = true")
	p.Do("Page.navigate", Object{"url": url})
	p.Until("document.readyState === 'complete' && !window.left && (location.pathname !== '/login' || !document.querySelector('form'))")
}

// JS is the value of an expression in the page, as text.
func (p *Tab) JS(expression string) string {
	p.Helper()
	var r struct {
		Result           struct{ Value any }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	p.decode(p.Do("Runtime.evaluate", Object{"expression": expression, "returnByValue": true, "awaitPromise": true}), &r)
	if r.ExceptionDetails != nil {
		p.Fatalf("%s: %s", expression, r.ExceptionDetails.Exception.Description)
	}
	return fmt.Sprint(r.Result.Value)
}

// Until waits for an expression to be true.
func (p *Tab) Until(expression string) {
	p.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(40 * time.Millisecond) {
		r, err := p.b.call(p.session, "Runtime.evaluate", Object{"expression": expression, "returnByValue": true})
		if err == nil && strings.Contains(string(r), `"value":true`) {
			return
		}
		if time.Now().After(end) {
			p.Fatalf("%s has not become true; the page says:\n%s", expression, p.JS("document.body.innerText"))
		}
	}
}

// Key presses and releases one key.
func (p *Tab) Key(name string) {
	p.Helper()
	code := map[string]int{"Tab": 9, "Enter": 13, "Escape": 27}[name]
	text := map[string]string{"Enter": "\r"}[name]
	p.Do("Input.dispatchKeyEvent", Object{"type": "keyDown", "key": name, "code": name, "windowsVirtualKeyCode": code, "text": text})
	p.Do("Input.dispatchKeyEvent", Object{"type": "keyUp", "key": name, "code": name, "windowsVirtualKeyCode": code})
}

// Click presses the mouse in the middle of what a selector finds.
func (p *Tab) Click(selector string) {
	p.Helper()
	var at struct{ X, Y float64 }
	p.Until(fmt.Sprintf(`(() => {
		const e = document.querySelector(%q);
		e.scrollIntoView({block: "center"});
		const r = e.getClientRects()[0];
		window.aim = {X: r.x + r.width/2, Y: r.y + r.height/2};
		return e.contains(document.elementFromPoint(aim.X, aim.Y));
	})()`, selector))
	p.decode([]byte(p.JS("JSON.stringify(aim)")), &at)
	for _, what := range []string{"mousePressed", "mouseReleased"} {
		p.Do("Input.dispatchMouseEvent", Object{"type": what, "x": at.X, "y": at.Y, "button": "left", "clickCount": 1})
	}
}

// Dress chooses the width of the window, and light or dark.
func (p *Tab) Dress(width int, scheme string) {
	p.Helper()
	p.Do("Emulation.setDeviceMetricsOverride", Object{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 500})
	p.Do("Emulation.setEmulatedMedia", Object{"features": []Object{{"name": "prefers-color-scheme", "value": scheme}, {"name": "prefers-reduced-motion", "value": "reduce"}}})
}

// Complaints are the errors of scripts, and what the page's policy has refused.
func (p *Tab) Complaints() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.said)
}

// Text is what a selector finds, as a person reads it.
func (p *Tab) Text(selector string) string {
	p.Helper()
	return p.JS(fmt.Sprintf("document.querySelector(%q)?.innerText ?? ''", selector))
}

// Sees waits until what a selector finds has the words in it.
func (p *Tab) Sees(selector, words string) {
	p.Helper()
	p.Until(fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.textContent.includes(%q))", selector, words))
}

// Type enters a text where the focus is.
func (p *Tab) Type(text string) { p.Do("Input.insertText", Object{"text": text}) }

// Press goes to what a selector finds by Tab alone, and presses Enter there.
func (p *Tab) Press(selector string) {
	p.Helper()
	p.TabTo(selector)
	p.Key("Enter")
}

// TabTo presses Tab until what a selector finds has the focus.
func (p *Tab) TabTo(selector string) {
	p.Helper()
	for end := time.Now().Add(patience); p.JS(fmt.Sprintf("document.activeElement.matches(%q)", selector)) != "true"; p.Key("Tab") {
		if time.Now().After(end) {
			p.Fatalf("Tab does not reach %s; the page says:\n%s", selector, p.Text("body"))
		}
	}
}

// Choose puts a file into the field that a selector finds.
func (p *Tab) Choose(selector, file string) {
	p.Helper()
	var r struct{ Result struct{ ObjectID string } }
	p.decode(p.Do("Runtime.evaluate", Object{"expression": fmt.Sprintf("document.querySelector(%q)", selector)}), &r)
	p.Do("DOM.setFileInputFiles", Object{"objectId": r.Result.ObjectID, "files": []string{file}})
}
