package proptest

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// word is a token of a script line. A quoted word is always a key or a value.
type word struct {
	text   string
	quoted bool
}

func wordsOf(line string) ([]word, error) {
	var words []word
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimSpace(line) {
		if line[0] == '"' {
			prefix, err := strconv.QuotedPrefix(line)
			if err != nil {
				return nil, fmt.Errorf("%w: %s", err, line)
			}
			text, err := strconv.Unquote(prefix)
			if err != nil {
				return nil, fmt.Errorf("%w: %s", err, line)
			}
			words, line = append(words, word{text, true}), line[len(prefix):]
			continue
		}
		text, rest, _ := strings.Cut(line, " ")
		words, line = append(words, word{text, false}), rest
	}
	return words, nil
}

// parseScript parses a script. It skips empty lines and lines that begin with #.
func parseScript(text string) (*script, error) {
	s := &script{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		words, err := wordsOf(line)
		if err == nil && words[0].text == "setup" {
			err = s.setup.parse(words[1:])
		} else if err == nil {
			var st step
			err = st.parse(words)
			s.steps = append(s.steps, st)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return s, nil
}

func (s *setup) parse(words []word) error {
	for _, w := range words {
		name, value, option := strings.Cut(w.text, "=")
		n, err := strconv.Atoi(value)
		switch {
		case w.quoted || !option && w.text != "fast" && w.text != "raw" && w.text != "keyspace":
			s.splits, err = append(s.splits, w.text), nil
		case w.text == "fast":
			s.fast, err = true, nil
		case w.text == "raw":
			s.raw, err = true, nil
		case w.text == "keyspace":
			s.inKeyspace, err = true, nil
		case w.text == "tikv=8.5":
			s.tikv85, err = true, nil
		case name == "seed":
			s.seed, err = strconv.ParseUint(value, 10, 64)
		case name == "page":
			s.page = n
		case name == "batch":
			s.batch = n
		case name == "workers":
			s.workers = n
		case name == "faults":
			s.faults, err = parseFaults(value)
		default:
			err = fmt.Errorf("no option %q", w.text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func parseFaults(list string) (sim.FaultSet, error) {
	var set sim.FaultSet
	for name := range strings.SplitSeq(list, ",") {
		before := set
		for f := range sim.Fault(sim.NumFaults) {
			if f.String() == name {
				set |= sim.FaultsOf(f)
			}
		}
		if set == before {
			return 0, fmt.Errorf("no fault %q", name)
		}
	}
	return set, nil
}

func (s *step) parse(words []word) error {
	if len(words) < 2 {
		return fmt.Errorf("a step needs two words")
	}
	s.who, s.verb = words[0].text, words[1].text
	for _, w := range words[2:] {
		if err := s.operand(w); err != nil {
			return err
		}
	}
	return nil
}

func (s *step) operand(w word) (err error) {
	name, value, option := strings.Cut(w.text, "=")
	if w.quoted || !option {
		if !w.quoted && slices.Contains(flagNames, w.text) {
			s.flags = append(s.flags, w.text)
		} else {
			s.args = append(s.args, w.text)
		}
		return nil
	}
	switch name {
	case "limit":
		s.limit, err = strconv.Atoi(value)
	case "from", "after", "before":
		var k []byte
		k, err = hex.DecodeString(value)
		s.narrow = append(s.narrow, bound{name, string(k)})
	case "at":
		s.at, err = strconv.Atoi(value)
	case "within":
		s.within, err = time.ParseDuration(value)
	case "cancel":
		s.cancel, err = time.ParseDuration(value)
	case "life":
		s.ttl, err = time.ParseDuration(value)
	case "wait":
		s.wait, err = time.ParseDuration(value)
	default:
		err = fmt.Errorf("no option %q", w.text)
	}
	return err
}
