package bubble

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
)

// Metrics returns the Prometheus metrics of a node, as text.
func (m *Machine) Metrics() string {
	m.w.Helper()
	status, page := m.get(m.socket(), "/metrics")
	if status != http.StatusOK {
		m.w.Fatalf("metrics of %s: status %d: %s", m.Name, status, page)
	}
	return page
}

// Health returns a page of the port for load balancers. No partition affects the request.
func (m *Machine) Health(path string) (status int, body string) {
	m.w.Helper()
	return m.get(m.healthAddress(), path)
}

func (m *Machine) healthAddress() string { return netip.AddrPortFrom(m.Addr, 9744).String() }

func (m *Machine) get(address, path string) (int, string) {
	m.w.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return m.w.net.Dial(ctx, net.Dialer{}, address)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	response, err := client.Get("http://hanode" + path)
	m.w.Must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	m.w.Must(err)
	return response.StatusCode, string(body)
}
