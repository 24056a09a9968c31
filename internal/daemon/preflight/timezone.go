package preflight

import "time"

func knownTimezone(name string) error {
	_, err := time.LoadLocation(name)
	return err
}
