package services

import "fmt"

// readersFail warns about the services that have nothing to read from while a database is stopped.
func (b *Handlers) readersFail(database string) (warnings []string) {
	if spec := b.Cluster.Snapshot().State().Compiled(); spec != nil {
		for i := range spec.Services {
			if s := &spec.Services[i]; s.Readers != nil && s.Readers.Database == database {
				warnings = append(warnings, fmt.Sprintf("queries to %s fail while %s is stopped", s.Name, database))
			}
		}
	}
	return warnings
}
