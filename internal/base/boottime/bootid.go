package boottime

import (
	"os"
	"strings"
)

// BootID names the boot since which the clock counts, as the kernel writes it: 36 characters with dashes.
func BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b)), err
}
