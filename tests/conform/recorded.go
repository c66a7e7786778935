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
	text, err := s.transcript(target, false)
	if err != nil {
		return err
	}
	return os.WriteFile(s.path, []byte(text), 0o600)
}

// RecordFields runs the script on a target, and writes it to a file with the target's responses and all fields of its
// replies. The file's first line names the target's version.
func (s *Script) RecordFields(target *Target, file string) error {
	version, err := target.Version()
	if err != nil {
		return err
	}
	text, err := s.transcript(target, true)
	if err != nil {
		return err
	}
	return os.WriteFile(file, fmt.Appendf(nil, "# Recorded on TiKV %s.\n\n%s", version, text), 0o600)
}

// transcript returns the script's text with the responses of a target in place of the expected ones.
func (s *Script) transcript(target *Target, withFields bool) (string, error) {
	text, err := os.ReadFile(s.path)
	if err != nil {
		return "", err
	}
	p := player{script: s, target: target, pending: map[string]*pending{}}
	defer p.closeFeed()
	r := reader{lines: strings.Split(string(text), "\n")}
	var steps []string
	for i := range s.steps {
		answer, err := p.execute(&s.steps[i])
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", s.path, s.steps[i].line, err)
		}
		if withFields && p.fields != "" {
			answer += p.fields + "\n"
		}
		command, _ := r.until("----")
		r.until("")
		steps = append(steps, command+"----\n"+answer)
	}
	return strings.Join(steps, "\n"), nil
}
