// Package arbiter is the third party of the tickets that two sites share: its file, its server and
// the client by which nodes ask it. What it answers is decided by cluster/ticket.
//
// A seat is the arbiter of one pair of sites; one process serves many. A seat's id, key and
// registers are in one file, so a seat that has lost its registers cannot answer under its id. No
// answer leaves before the registers on which it rests are on the disk.
//
// Nodes call the arbiter and are never called. Both ends know each other's public key, so no
// certificate expires and no wall clock matters once the sites have joined.
package arbiter

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// Seat is what may be shown of the arbiter of one pair of sites.
type Seat struct {
	ID      string         `json:"id"`
	Name    string         `json:"name"`
	Listen  netip.AddrPort `json:"listen"`
	Expires time.Time      `json:"expires"` // of the token
	Sites   []string       `json:"sites"`   // none: the token has not been used

	Heard time.Duration `json:"-"` // since the last question; negative: none in this run
	Err   error         `json:"-"` // why it does not answer
}

// seatFile is all that a seat keeps.
type seatFile struct {
	Seat
	Seed      []byte                 `json:"seed"`   // of its own key
	Caller    ed25519.PublicKey      `json:"caller"` // the token's key, then that of the sites
	Registers map[string]ticket.Kept `json:"registers"`
}

// checked is JSON with its checksum.
type checked struct {
	CRC  uint32          `json:"crc"`
	Body json.RawMessage `json:"body"`
}

func encodeChecked(v any) []byte {
	body, _ := json.Marshal(v) // of this package's own plain types
	out, _ := json.Marshal(checked{crc32.ChecksumIEEE(body), body})
	return out
}

func decodeChecked(b []byte, v any) bool {
	var c checked
	return json.Unmarshal(b, &c) == nil && c.CRC == crc32.ChecksumIEEE(c.Body) && json.Unmarshal(c.Body, v) == nil
}

func seatDir(dataDir, id string) string  { return filepath.Join(dataDir, "arbiters", id) }
func seatPath(dataDir, id string) string { return filepath.Join(seatDir(dataDir, id), "seat.json") }

func (f *seatFile) save(dataDir string) error {
	if err := smallfile.Update(seatPath(dataDir, f.ID), encodeChecked(f)); err != nil {
		return fmt.Errorf("cannot store the arbiter's votes: %w; the arbiter will respond again when its disk is writable", err)
	}
	return nil
}

func loadSeat(dataDir, id string) (f seatFile, err error) {
	b, err := os.ReadFile(seatPath(dataDir, id))
	if err == nil && (!decodeChecked(b, &f) || f.ID != id || len(f.Seed) != ed25519.SeedSize || f.Registers == nil) {
		err = fmt.Errorf("%s is damaged: do not restore it from a backup; remove this arbiter and add a new one", seatPath(dataDir, id))
	}
	if err != nil {
		f = seatFile{Seat: Seat{ID: id, Name: id}}
	}
	return f, err
}

func seatIDs(dataDir string) (ids []string, err error) {
	entries, err := os.ReadDir(seatDir(dataDir, ""))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.IsDir() {
			ids = append(ids, e.Name())
		}
	}
	return ids, err
}

// List reads the seats in a witness's data directory.
func List(dataDir string) (seats []Seat, err error) {
	ids, err := seatIDs(dataDir)
	for _, id := range ids {
		f, err := loadSeat(dataDir, id)
		f.Heard, f.Err = -time.Millisecond, err
		seats = append(seats, f.Seat)
	}
	return seats, err
}

// Add makes a seat with the Name, Listen and Expires of s. It returns the token with which sites
// that call reachedAt join it, once.
func Add(dataDir string, s Seat, reachedAt string) (string, error) {
	seats, err := List(dataDir)
	if err != nil {
		return "", err
	}
	for _, have := range seats {
		if have.Name == s.Name {
			return "", fmt.Errorf("arbiter %s already exists on this host: choose another name, or remove it first with: hanode-witness arbiter remove %s", s.Name, s.Name)
		}
	}
	s.ID = pki.NewClusterID()
	own, invited := newSeed(), newSeed()
	f := seatFile{Seat: s, Seed: own, Caller: publicKey(invited), Registers: map[string]ticket.Kept{}}
	if err := os.MkdirAll(seatDir(dataDir, s.ID), 0o700); err != nil {
		return "", err
	}
	if err := errors.Join(f.save(dataDir), smallfile.SyncDir(seatDir(dataDir, "")), smallfile.SyncDir(dataDir)); err != nil {
		return "", errors.Join(err, os.RemoveAll(seatDir(dataDir, s.ID)))
	}
	return tokenOf(s, reachedAt, publicKey(own), invited), nil
}

// Remove deletes the seat of a name. A running server notices that at its next Look.
func Remove(dataDir, name string) error {
	seats, err := List(dataDir)
	for _, s := range seats {
		if s.Name == name {
			return os.RemoveAll(seatDir(dataDir, s.ID))
		}
	}
	return errors.Join(err, fmt.Errorf("arbiter %q not found in %s: run hanode-witness status to list the arbiters", name, dataDir))
}
