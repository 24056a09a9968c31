// Package routes embeds example configurations for routing daemons that announce a virtual IP on lo.
// The sandbox runs these files, so they are tested.
package routes

import _ "embed"

// BIRD is the BIRD 2 configuration for a node.
//
//go:embed bird.conf
var BIRD string

// FRR is the FRR configuration for a node.
//
//go:embed frr.conf
var FRR string
