package cluster

// StopsOnPartition reports whether the service runs everywhere, but on only one side of a network partition.
func (s *ServiceSpec) StopsOnPartition() bool { return s != nil && s.OnPartition == "stop" }
