package simtest

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"
)

// These environment variables can replace -sim.seeds and -sim.first. They exist because "go test ./... -sim.seeds=3"
// fails in packages whose tests do not import this package.
const seedsVariable, firstVariable = "TIKVX_SIM_SEEDS", "TIKVX_SIM_FIRST"

// The flags of a test binary that imports this package.
var (
	flagSeed   = flag.String("sim.seed", "", "run simulations with this seed only")
	flagSeeds  = flag.Int("sim.seeds", 0, "number of seeds that each simulation runs (20, or 5 with -short)")
	flagFirst  = flag.String("sim.first", "", "first seed that each simulation runs, in place of Config.Seed")
	flagCheck  = flag.Bool("sim.check", false, "run each seed twice and report the first decision that differs")
	flagReplay = flag.String("sim.replay", "", "run simulations with the decisions of this transcript only")
	flagShrink = flag.Int("sim.shrink", 1000, "number of runs that shrinking a failure may take; 0 leaves it as it is")
	flagTrace  = flag.String("sim.trace", "", "write the trace of the last run to this file")
	flagHTML   = flag.String("sim.html", "", "write the picture of the failed run, or else of the last run, to this file")

	flagWorkers = flag.Int("sim.workers", 0,
		"number of processes that share the runs; each has its own variables, and skips other tests")
)

// settings holds the values of the flags. This package's tests set them directly.
type settings struct {
	// only is set if seed is the only seed to run, and hasFirst if it is the first.
	only, hasFirst      bool
	seed                uint64
	seeds, shrink       int
	workers             int
	check               bool
	replay, trace, html string
}

func flags(t *testing.T) settings {
	t.Helper()
	s := settings{
		seeds: *flagSeeds, check: *flagCheck, replay: *flagReplay, shrink: *flagShrink, trace: *flagTrace, html: *flagHTML,
		workers: *flagWorkers,
	}
	if err := s.complete(*flagSeed, os.Getenv(seedsVariable)); err != nil {
		t.Fatal(err)
	}
	if err := s.chooseFirst(*flagFirst, os.Getenv(firstVariable)); err != nil {
		t.Fatal(err)
	}
	return s
}

// defaultSeeds is the default number of seeds, and shortSeeds the default with -short.
const defaultSeeds, shortSeeds = 20, 5

// complete validates the settings, and applies -sim.seed and the environment variable.
func (s *settings) complete(seed, seeds string) (err error) {
	if s.seeds < 0 {
		return fmt.Errorf("-sim.seeds=%d: the number of seeds is negative", s.seeds)
	}
	if s.shrink < 0 {
		return fmt.Errorf("-sim.shrink=%d: the number of runs is negative", s.shrink)
	}
	if s.workers < 0 {
		return fmt.Errorf("-sim.workers=%d: the number of workers is negative", s.workers)
	}
	if s.seeds == 0 && seeds != "" {
		if s.seeds, err = strconv.Atoi(seeds); err != nil || s.seeds < 0 {
			return fmt.Errorf("%s=%s is not a valid number of seeds", seedsVariable, seeds)
		}
	}
	if s.seeds == 0 {
		s.seeds = defaultSeeds
		if testing.Short() {
			s.seeds = shortSeeds
		}
	}
	if seed != "" {
		if s.seed, err = parseSeed("-sim.seed", seed); err != nil {
			return err
		}
		s.only, s.seeds = true, 1
	}
	return nil
}

// chooseFirst applies -sim.first, or else its environment variable. -sim.seed overrides both.
func (s *settings) chooseFirst(first, variable string) (err error) {
	name := "-sim.first"
	if first == "" {
		name, first = firstVariable, variable
	}
	if first == "" || s.only {
		return nil
	}
	s.hasFirst = true
	s.seed, err = parseSeed(name, first)
	return err
}

// parseSeed parses the value of the flag or variable with the given name.
func parseSeed(name, value string) (uint64, error) {
	seed, err := strconv.ParseUint(value, 0, 64)
	if err != nil {
		return 0, fmt.Errorf("%s=%s is not a seed: give a non-negative number, such as 7 or 0x2a", name, value)
	}
	return seed, nil
}
