package main

import (
	"fmt"
	"os"

	"github.com/tikvx/tikvx/tests/conform"
)

// score accumulates the simulator's results for a set of scripts.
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
		target, end, err := conform.Simulated(raw)
		if err != nil {
			return err
		}
		played := script.Play(target)
		end()
		s.scripts++
		s.commands += played.Commands
		if len(played.Wrong) == 0 {
			s.passed++
		}
		for _, wrong := range played.Wrong {
			fmt.Fprintln(os.Stderr, wrong)
		}
	}
	return nil
}

func (s *score) print(name string) {
	fmt.Printf("  %s: scripts=%d/%d commands=%d\n", name, s.passed, s.scripts, s.commands)
}
