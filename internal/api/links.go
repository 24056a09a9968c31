package api

import "net/url"

// IncidentLink returns the address of an incident in the web console at consoleURL, or "" if there is no such console.
// The link names the cluster, because one console can show several.
func IncidentLink(consoleURL, cluster, id string) string {
	if consoleURL == "" || id == "" {
		return ""
	}
	return consoleURL + "/incidents/" + url.PathEscape(id) + "?cluster=" + url.QueryEscape(cluster)
}
