package conform

import (
	"fmt"
	"os"
	"path"
	"strings"
)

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

// FeedScripts returns the recorded scripts of the change feed. If keyspace is set, it leaves out the directory feed-v1,
// which has the only scripts whose responses differ between API v1 and a keyspace.
func FeedScripts(root string, keyspace bool) ([]*Script, error) {
	scripts, err := Scripts(path.Join(root, "recorded", "feed"))
	if err != nil || keyspace {
		return scripts, err
	}
	more, err := Scripts(path.Join(root, "recorded", "feed-v1"))
	return append(scripts, more...), err
}

// Record runs the script on a target, and replaces the expected responses in its file with those of the target.
func (s *Script) Record(target *Target) error {
	text, err := os.ReadFile(s.path)
	if err != nil {
		return err
	}
	p := player{script: s, target: target, pending: map[string]*pending{}}
	defer p.closeFeed()
	r := reader{lines: strings.Split(string(text), "\n")}
	var recorded string
	for i := range s.steps {
		answer, err := p.execute(&s.steps[i])
		if err != nil {
			return fmt.Errorf("%s:%d: %w", s.path, s.steps[i].line, err)
		}
		command, _ := r.until("----")
		r.until("")
		recorded += command + "----\n" + answer + "\n"
	}
	return os.WriteFile(s.path, []byte(strings.TrimSuffix(recorded, "\n")), 0o600)
}
