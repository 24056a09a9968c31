package spec

import (
	"fmt"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// terminalRE admits only terminals, because merely opening another device, such as a watchdog, can have an effect.
var terminalRE = lazyregexp.New(`^/dev/(console|(tty[A-Za-z]{0,8}|hvc|pts/)[0-9]{1,7})$`)

func consoleSyntax(s string) (string, *wrong) {
	if !terminalRE.MatchString(s) {
		return "", &wrong{fmt.Sprintf("%q is not a console or terminal device", short(s)), `write "/dev/console", or a terminal such as "/dev/tty1" or "/dev/ttyS0"`}
	}
	return s, nil
}
