package replication

// ChangeTime is when the operation was done: the ctime that it gives to what it changes.
func (op *Op) ChangeTime() int64 {
	if op.Kind == SetAttr && op.Valid&ValidMtime != 0 && op.Off != 0 {
		return op.Off
	}
	return op.Time
}
