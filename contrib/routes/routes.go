// Package routes holds example files for routing daemons that announce an address on lo. The lab
// runs these very files.
package routes

import _ "embed"

// BIRD is the configuration of BIRD 2 on a node.
//
//go:embed bird.conf
var BIRD string

// FRR is the configuration of FRR on a node.
//
//go:embed frr.conf
var FRR string
