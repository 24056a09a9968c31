package main

import (
	"github.com/hanode/hanode/internal/daemon/witness"
)

// funcs wires what the commands do.
func funcs() witness.Funcs { return witness.Here() }
