package main

import (
	"fmt"
	"os"

	"github.com/tikvx/tikvx/tests/conform"
)

// score accumulates the script results of one target.
type score struct {
	name                                 string
	scripts, passed, commands, explained int
	// endedEarly counts the scripts that stopped at a command that the target does not support.
	endedEarly int
	// probesOK is false if a probe for unsupported commands got an unexpected response.
	probesOK bool
}

func newScore(name string) *score { return &score{name: name, probesOK: true} }

// probe returns the commands that the target does not support.
func (s *score) probe(script *conform.Script, target *conform.Target) conform.Lacking {
	lacking, played := script.Probe(target)
	s.explained += played.Explained
	s.probesOK = len(played.Wrong) == 0
	printFailures(played.Wrong)
	return lacking
}

func (s *score) add(played conform.Played) {
	s.scripts++
	s.commands += played.Commands
	s.explained += played.Explained
	if played.Lacking != "" {
		s.endedEarly++
	}
	if len(played.Wrong) == 0 {
		s.passed++
	}
	printFailures(played.Wrong)
}

func printFailures(wrong []string) {
	for _, w := range wrong {
		fmt.Fprintln(os.Stderr, w)
	}
}

func (s *score) print() {
	fmt.Printf("  %s: scripts=%d/%d commands=%d explained=%d; %d scripts end early, at what it lacks\n",
		s.name, s.passed, s.scripts, s.commands, s.explained, s.endedEarly)
}
