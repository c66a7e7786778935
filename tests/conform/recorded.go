package conform

import "path"

// Recorded is a directory of scripts with responses recorded from a real TiKV. recorded/README.md gives the TiKV
// version and the omissions.
type Recorded struct {
	Path string
	// Raw is true if the store served RawKV with TTL enabled, and no transactions.
	Raw bool
}

// RecordedIn returns the directories of recorded scripts. root is this package's directory.
func RecordedIn(root string) []Recorded {
	root = path.Join(root, "recorded")
	return []Recorded{
		{Path: path.Join(root, "txn")}, {Path: path.Join(root, "store")}, {Path: path.Join(root, "probes", "txn")},
		{Path: path.Join(root, "raw"), Raw: true}, {Path: path.Join(root, "probes", "raw"), Raw: true},
	}
}
