package cluster

import (
	"slices"
	"time"
)

// VolumeNames returns the names of volumes in the order of their numbers.
func VolumeNames(volumes []VolumeSpec) []string {
	names := make([]string, len(volumes))
	for i := range volumes {
		names[i] = volumes[i].Name
	}
	return names
}

// ChangesVolumes reports whether a service has volumes in both specs, but not the same ones in the same order. Either spec may be nil.
func ChangesVolumes(was, is *ServiceSpec) bool {
	return was != nil && is != nil && len(was.Volumes) > 0 && len(is.Volumes) > 0 && !slices.Equal(VolumeNames(was.Volumes), VolumeNames(is.Volumes))
}

// The volumes of a service share one journal, one replication stream and one archive, but each volume block has keys
// for them. The functions below return the values in effect. Use them instead of reading those fields.

// DefaultJournalSize is the default of journal_size.
const DefaultJournalSize int64 = 1 << 30

// SharedJournalSize returns the largest journal_size. The default counts only on the first volume, whose disk stores
// the journal. Otherwise, a volume without the key would enlarge a journal that was sized for a small disk.
func SharedJournalSize(volumes []VolumeSpec) (size int64) {
	for i, v := range volumes {
		if i == 0 || v.JournalSize != DefaultJournalSize {
			size = max(size, v.JournalSize)
		}
	}
	return size
}

// SharedResyncRate returns the lowest resync_rate, or 0 if no volume sets one.
func SharedResyncRate(volumes []VolumeSpec) (rate int64) {
	for _, v := range volumes {
		rate = stricter(rate, v.ResyncRate)
	}
	return rate
}

// SharedMaxLag returns the lowest max_lag of the asynchronous volumes, or 0 if there are none.
func SharedMaxLag(volumes []VolumeSpec) (lag time.Duration) {
	for _, v := range volumes {
		if v.Mode == "async" {
			lag = stricter(lag, v.MaxLag)
		}
	}
	return lag
}

// SharedCompress reports whether any volume sets compress.
func SharedCompress(volumes []VolumeSpec) bool {
	return slices.ContainsFunc(volumes, func(v VolumeSpec) bool { return v.Compress })
}

// ArchiveScrub returns the shortest scrub interval, or 0 if no volume is scrubbed.
func ArchiveScrub(volumes []VolumeSpec) (every time.Duration) {
	for _, v := range volumes {
		every = stricter(every, v.Scrub)
	}
	return every
}

// stricter returns the lower of two limits, where 0 means no limit.
func stricter[T ~int64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
