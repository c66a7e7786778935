// Package backup keeps a continuous backup of transactional keys in a folder, and restores any moment from it. [Run]
// writes the folder, [Inspect] describes it, [Changes] lists its changes, and [Export] turns one moment into a dump,
// which [dump.Load] restores. The command "tikvx backup" calls these functions.
//
// Invariant: an export has exactly the pairs of a dump at the timestamp that the export names, or it fails.
//
// The folder has bases, which are dumps, and segments, which hold the changes between two timestamps. The newest
// timestamp that they reach is the backup's position. Only the recorded settings ever change, so an incomplete copy of
// the folder is a shorter backup. docs/dump-format.md specifies the format.
//
// With [CopyOptions], Run also keeps a copy in object storage, which may be encrypted. [OpenCopies] reads it.
//
// TiKV's change feed omits [app.Admin.DeleteRange], [app.Admin.DestroyRange], imported files and some flashbacks. Only
// the next base reveals them. Until then exports lack these changes, and afterwards they fail with [ErrMismatch].
package backup
