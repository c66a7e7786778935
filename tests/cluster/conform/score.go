package main

import (
	"fmt"
	"os"

	"github.com/tikvx/tikvx/tests/conform"
)

// score accumulates the results of a set of scripts.
type score struct {
	scripts, passed, commands int
}

// play runs each script of a folder on a new simulated cluster, and prints the unexpected responses.
func (s *score) play(folder string, raw bool) error {
	scripts, err := conform.Scripts(folder)
	if err != nil {
		return err
	}
	for _, script := range scripts {
		target, end, err := conform.SimulatedLike(script.Version(), raw)
		if err != nil {
			return err
		}
		s.add(script.Play(target))
		end()
	}
	return nil
}

// add counts a script, and prints its unexpected responses.
func (s *score) add(played conform.Played) {
	s.scripts++
	s.commands += played.Commands
	if len(played.Wrong) == 0 {
		s.passed++
	}
	for _, wrong := range played.Wrong {
		fmt.Fprintln(os.Stderr, wrong)
	}
}

func (s *score) print(name string) {
	fmt.Printf("  %s: scripts=%d/%d commands=%d\n", name, s.passed, s.scripts, s.commands)
}
