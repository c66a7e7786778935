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
// TiKV's change feed omits imported files, some flashbacks, and the removals of [app.Admin.IgnoringBackups]. Only the
// next base reveals them. Until then exports lack these changes, and afterwards they fail with [ErrMismatch].
//
// # The record of defects
//
// A job records the defects that it finds, in the folder and in the copy. It finds damage only in the files that it
// reads for uploads, checks or deletions. The record lists at most 2,000 damaged files each for the folder and the
// copy. While the disk is full, new entries appear only in the metrics and in the copy.
//
// A running job rewrites a lost record. If the record is damaged while the job is stopped, its entries are unknown, so
// the folder's whole history up to the record's last change counts as a mismatch. If the record is deleted instead,
// only the history up to the last rollback counts as a mismatch. The copy is unaffected in both cases.
//
// # Truncated and archived objects
//
// A job records an object as damaged only if the object has shrunk, or is shorter than its verified local file. An
// object that is merely shorter than expected may be compressed or encrypted differently, so it causes only a warning
// and a new base.
//
// Unless it verifies the files, [Inspect] finds only archived objects, empty objects, truncated bases, and segments
// that the job has recorded as damaged. It misses the archive tiers of S3's INTELLIGENT_TIERING, and truncations in a
// [Store] that lists no sizes.
//
// Encryption adds 200 bytes for one recipient. An encrypted segment that loses fewer bytes while the job is stopped is
// still longer than its local file, so only verification finds the loss. A job that restarts with fewer recipients or
// another cipher expects another size, and may not even warn.
//
// # Clearing a rollback
//
// If the copy has newer changes than the folder, the job records a rollback, and clears it if the cluster's changes
// prove equal to the copy's. If an object is encrypted or unreadable, the job encodes the changes again and compares
// only the sizes, which might agree by chance. Conversely, equal changes can encode differently after a change of
// [Options].Every, the recipients, the release, the Go version, or the keys whose snapshots are compared. The rollback
// then stays recorded, although no write was lost.
//
// # Keys that begin with r
//
// Outside keyspaces, a segment holds the differences between two snapshots of the keys that begin with r, unless a scan
// proves that no such key has changed. Deleted keys prevent that proof until GC removes them. After a restart, the
// first segment can miss that [app.Admin.IgnoringBackups] has destroyed such keys.
//
// # Unchecked bases
//
// A job checks each new base against the previous base and the recorded changes. If one of those files is damaged,
// missing, or unreadable for ten minutes, the job keeps the new base unchecked. Exports and a verifying [Inspect] make
// the check later if they can.
package backup
