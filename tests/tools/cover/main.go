// Command cover checks the library's coverage profile against thresholds.
//
//	cover -total 85 -core 95 out/cover.out
//
// It prints a summary line and, if a threshold is missed, the packages below it. Generated files (…_gen.go) do not
// count. The profile may be a concatenation of several. A statement is covered if any test binary reached it.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	total := flag.Float64("total", 0, "percent of all statements that must be covered")
	core := flag.Float64("core", 0, "percent of the statements below core/ that must be covered")
	quick := flag.Bool("quick", false, "say in the summary that only some of the tests have run")
	flag.Parse()
	if err := run(flag.Arg(0), *total, *core, *quick); err != nil {
		fmt.Fprintln(os.Stderr, "cover:", err)
		os.Exit(1)
	}
}

func run(path string, minTotal, minCore float64, quick bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	p, err := parse(f)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	total, core := p.sum(anyPackage), p.sum(inCore)
	scope := ""
	if quick {
		scope = " (quick: only the library's tests and tests/scenarios)"
	}
	fmt.Printf("cover: total %.1f%% core %.1f%%%s\n", total.percent(), core.percent(), scope)
	if total.percent() >= minTotal && core.percent() >= minCore {
		return nil
	}
	for _, pkg := range p.packages() {
		threshold := minTotal
		if inCore(pkg) {
			threshold = minCore
		}
		if c := p.sum(only(pkg)); c.percent() < threshold {
			fmt.Printf("%6.1f%%  %s (%d statements not covered)\n", c.percent(), pkg, c.statements-c.covered)
		}
	}
	return fmt.Errorf("below total %.0f%% or core %.0f%%", minTotal, minCore)
}
