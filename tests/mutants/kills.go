package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// kill identifies the check that killed a mutant: a seed, a model checker search or a test.
type kill struct {
	killer string
	seed   uint64
}

func (k kill) String() string {
	if k.seed != 0 {
		return fmt.Sprintf("%s %d", k.killer, k.seed)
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
		by := parseKill(text)
		if list = append(list, by); by.seed != 0 {
			list = append(list, kill{killer: bySeeds})
		}
	}
	last := k[e.name]
	if !slices.Contains(list, kill{killer: last.killer}) {
		return list
	}
	return append([]kill{last}, slices.DeleteFunc(list, func(by kill) bool { return by == last })...)
}

func parseKill(killer string) kill {
	if number, ok := strings.CutPrefix(killer, bySeeds+" "); ok {
		if seed, err := strconv.ParseUint(number, 10, 64); err == nil {
			return kill{bySeeds, seed}
		}
	}
	return kill{killer: killer}
}

func (k kills) String() string {
	lines := make([]string, 0, len(k))
	for name, by := range k {
		lines = append(lines, name+"\t"+by.String()+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
