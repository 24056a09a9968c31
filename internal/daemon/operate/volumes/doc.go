// Package volumes handles the operations on replicas and archives: status, verify, resync, adopt, release,
// divergent sets, bookmarks and snapshots.
package volumes

// Handlers has one method for each operation.
type Handlers struct{ Deps }
