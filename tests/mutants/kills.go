package main

import (
	"fmt"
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

// kills maps each mutant to its killer in the last full run; it is stored in kills.tsv. The map only saves time. If a
// recorded seed no longer kills because the simulator has changed, the other seeds are tried.
type kills map[string]kill

func readKills() (kills, error) {
	text, err := data.ReadFile("kills.tsv")
	if err != nil {
		return nil, err
	}
	known := kills{}
	for line := range strings.Lines(string(text)) {
		name, killer, ok := strings.Cut(strings.TrimSpace(line), "\t")
		if !ok {
			return nil, fmt.Errorf("kills.tsv: %q", line)
		}
		known[name] = parseKill(killer)
	}
	return known, nil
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

// quickSubset returns the mutants of a quick run. It omits mutants whose recorded seed is above quickSeeds.
func (k kills) quickSubset(selected []*entry) []*entry {
	var some []*entry
	for _, e := range selected {
		if k[e.name].seed <= quickSeeds {
			some = append(some, e)
		}
	}
	n := 0
	return slices.DeleteFunc(some, func(*entry) bool { n++; return n%quickStep != 1 })
}
