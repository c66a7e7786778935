package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// kill identifies the check that killed a mutant: some seeds, a model checker search or a test.
type kill struct {
	killer string
	// first and count, if not 0, select the seeds that suffice: one with a violation, or all up to an excessive rate.
	first, count uint64
}

func (k kill) String() string {
	if k.count != 0 {
		return fmt.Sprintf("%s @%d+%d", k.killer, k.first, k.count)
	}
	return k.killer
}

// cacheFile is where a run stores its kills, relative to the module's root. It is not committed.
const cacheFile = "out/kills.tsv"

// kills maps each mutant to its killer in an earlier run. The map only saves time: if that killer no longer kills the
// mutant, the mutant's other killers are tried.
type kills map[string]kill

// readKills reads the cache. A missing file is an empty cache.
func readKills(root string) (kills, error) {
	text, err := os.ReadFile(filepath.Join(root, cacheFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := kills{}
	for line := range strings.Lines(string(text)) {
		if name, killer, ok := strings.Cut(strings.TrimSpace(line), "\t"); ok {
			known[name] = parseKill(killer)
		}
	}
	return known, nil
}

// write writes the cache.
func (k kills) write(root string) error {
	file := filepath.Join(root, cacheFile)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(k.String()), 0o644)
}

// killers returns the killers to try on a mutant, in order. The cached killer comes first, unless the mutant's entry no
// longer lists it.
func (k kills) killers(e *entry) []kill {
	var list []kill
	for _, text := range slices.Concat(e.kills, e.units) {
		list = append(list, kill{killer: text})
	}
	last := k[e.name]
	if !slices.Contains(list, kill{killer: last.killer}) {
		return list
	}
	return append([]kill{last}, slices.DeleteFunc(list, func(by kill) bool { return by == last })...)
}

func parseKill(text string) kill {
	killer, seeds, _ := strings.Cut(text, " @")
	k := kill{killer: killer}
	if _, err := fmt.Sscanf(seeds, "%d+%d", &k.first, &k.count); err != nil {
		return kill{killer: killer}
	}
	return k
}

func (k kills) String() string {
	lines := make([]string, 0, len(k))
	for name, by := range k {
		lines = append(lines, name+"\t"+by.String()+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
