package cluster

// Limits of the network identity of a service.
const (
	MaxAlternates = 3   // alternate interfaces of one virtual IP
	MaxRoutes     = 128 // routes and rules of one service, together
)

// HasRouting reports whether routes or rules move with the virtual IP.
func (v VIPSpec) HasRouting() bool { return len(v.Routes)+len(v.Rules) > 0 }
