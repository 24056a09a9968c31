package world

import (
	"context"
	"fmt"
	"slices"
)

// AddLink makes one more network and returns its number.
func (w *World) AddLink(ctx context.Context) (int, error) {
	w.mu.Lock()
	link := w.cfg.Links
	w.cfg.Links++
	w.mu.Unlock()
	return link, w.sw.call(ctx, "bridge", link, nil)
}

// nics are the cards that the host has now.
func (h *Host) nics() []Nic {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.spec.Nics)
}

// AddNic gives the host a card, or a new one in the place of the old, while it runs: its daemon sees an interface come.
func (h *Host) AddNic(ctx context.Context, n Nic) error {
	pid := h.PID()
	if pid == 0 {
		return fmt.Errorf("cannot add a network interface to host %s because it is powered off", h.spec.Name)
	}
	h.forgetNic(n.Link, &n)
	if err := h.w.sw.call(ctx, "port-add", port{Host: h.spec.Name, Link: n.Link, Pid: pid, MAC: n.MAC}, nil); err != nil {
		return err
	}
	return h.call(ctx, "net", netSetup{Nics: []Nic{n}}, nil)
}

// RemoveNic takes a card out. The host boots without it, too, until AddNic.
func (h *Host) RemoveNic(ctx context.Context, link int) error {
	h.forgetNic(link, nil)
	return h.w.sw.call(ctx, "port-del", port{Host: h.spec.Name, Link: link}, nil)
}

func (h *Host) forgetNic(link int, next *Nic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spec.Nics = slices.DeleteFunc(slices.Clone(h.spec.Nics), func(n Nic) bool { return n.Link == link })
	if next != nil {
		h.spec.Nics = append(h.spec.Nics, *next)
	}
}

// Cable pulls the cable of one card at the switch, or puts it back.
func (h *Host) Cable(ctx context.Context, link int, up bool) error {
	return h.w.sw.call(ctx, "port-set", port{Host: h.spec.Name, Link: link, Up: up}, nil)
}
