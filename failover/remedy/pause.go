package remedy

import "time"

// Pause returns the delay before a restart. It doubles with each earlier restart, up to longest. The doubling only has to slow down a
// crash loop, so the time for which the program ran counts toward it.
func Pause(first, longest time.Duration, earlier int, ran time.Duration) time.Duration {
	return max(min(first, longest), min(first<<min(earlier, 20), longest)-ran)
}
