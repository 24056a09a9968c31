package api

import "net/netip"

// DNSName is a name of a service, as its active node has last seen it at the name servers.
type DNSName struct {
	Name        string           `json:"name"`
	Addresses   List[netip.Addr] `json:"addresses"` // that it is to have
	Done        bool             `json:"done"`      // every server gives them
	Since       Time             `json:"since"`
	Was         List[netip.Addr] `json:"was"` // what caches may say until CachedUntil
	CachedUntil Time             `json:"cached_until"`
	Text        string           `json:"text"` // all of this in a sentence
}
