package operate

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/netid/client"
)

const (
	holdAnswer = 5 * time.Second // while nothing changes; less than the server's write time-out
	maxHeld    = 1000            // questions; further ones are answered at once
)

// servingPage says whether this node serves a service, and at which addresses. With ?known=EPOCH
// the answer waits for a change. It never asks the loop, so clients cannot hold up a renewal.
func (b *Backend) servingPage() http.HandlerFunc {
	held := make(chan struct{}, maxHeld)
	return func(w http.ResponseWriter, r *http.Request) {
		word := r.URL.Query().Get("known")
		known, err := strconv.ParseUint(cmp.Or(word, "0"), 10, 64)
		if err != nil {
			http.Error(w, "the parameter known must be a number (the epoch of the last response)", http.StatusBadRequest)
			return
		}
		s := b.cfg.Services.Service(r.PathValue("name"))
		if s == nil {
			http.Error(w, "no such service on this node", http.StatusNotFound)
			return
		}
		place, changed := b.placeOf(s)
		if word != "" && place.Epoch == known {
			select {
			case held <- struct{}{}:
				select {
				case <-changed:
				case <-r.Context().Done():
				case <-time.After(holdAnswer):
				}
				<-held
				place, _ = b.placeOf(s)
			default:
			}
		}
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(place) // the client is gone: nobody could be told
	}
}

func (b *Backend) placeOf(s local.Service) (client.Place, <-chan struct{}) {
	place := client.Place{Node: b.cfg.Dir.Identity.Name, Addresses: []string{}}
	grant, changed := s.Serving()
	if s.MayServe(b.cfg.Member.Now()) {
		place.Epoch = uint64(grant)
	}
	for _, v := range s.Spec().VIPs {
		place.Addresses = append(place.Addresses, v.Prefix.Addr().String())
	}
	return place, changed
}

// mayServe asks the deadline that the kernel has. The log of a site that is cut off does not know
// that its ticket has ended.
func (b *Backend) mayServe(service string) bool {
	s := b.cfg.Services.Service(service)
	return s != nil && s.MayServe(b.cfg.Member.Now())
}
