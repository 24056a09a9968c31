package bubble

import (
	"context"
	"io"
	"net"
	"net/http"
)

// Metrics returns the Prometheus metrics of a node, as text.
func (m *Machine) Metrics() string {
	m.w.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return m.w.net.Dial(ctx, net.Dialer{}, m.socket())
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}}
	response, err := client.Get("http://hanode/metrics")
	m.w.Must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	m.w.Must(err)
	return string(text)
}
