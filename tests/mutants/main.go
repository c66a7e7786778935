// Command mutants runs the mutation tests. It injects bugs that other TiKV clients have had into this client, one at a
// time, and runs the simulator and the property tests. A mutant that survives shows that a test is missing.
//
// A mutant is a small patch to function bodies. All mutants are compiled into the same programs with the go command's
// -overlay flag, so the source files are not modified, and an environment variable selects one mutant. The lists in
// bugs describe each mutant, and the bugs that have no mutant. Each run stores the killers in out/kills.tsv, and the
// next run tries them first.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

func main() {
	name := flag.String("run", "", "only mutants whose names or files contain one of these texts, separated by commas")
	quick := flag.Bool("quick", os.Getenv("QUICK") != "", "test only every eighth mutant")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ok, err := runMutants(ctx, *name, *quick)
	if err != nil {
		fmt.Println("mutants: FAILED", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// A quick run takes one mutant in quickStep.
const quickStep = 8

func runMutants(ctx context.Context, name string, quick bool) (ok bool, err error) {
	began := time.Now()
	list, err := readList()
	if err != nil {
		return false, err
	}
	var selected, blind []*entry
	for _, e := range mutants(list, name) {
		if e.blind != "" && name != e.name {
			blind = append(blind, e)
		} else {
			selected = append(selected, e)
		}
	}
	all := len(selected) + len(blind)
	if quick {
		n := 0
		selected = slices.DeleteFunc(selected, func(*entry) bool { n++; return n%quickStep != 1 })
	}
	t, err := prepare(ctx, selected)
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(t.temp) }()
	known, err := readKills(t.root)
	if err != nil {
		return false, err
	}
	rn := &runner{tree: t, known: known}
	waiting := 0
	for _, e := range list {
		if e.waits != "" {
			waiting++
		}
	}
	killed, general, survivors, used := rn.testAll(ctx, selected)
	for _, s := range survivors {
		fmt.Printf("mutants: SURVIVED %s: %s\n", s.mutant.name, s.mutant.description)
	}
	if err := rn.checkBaseline(ctx, used); err != nil {
		return false, err
	}
	maps.Copy(known, used)
	if err := known.write(t.root); err != nil {
		return false, err
	}
	for _, e := range blind {
		fmt.Printf("mutants: blind to %s: %s\n", e.name, e.blind)
	}
	result := tally{
		killed: killed, general: general, hunted: len(selected), known: all, blind: len(blind), waiting: waiting,
		quick: quick,
	}
	fmt.Printf("mutants: %s in %.0f s\n", result, time.Since(began).Seconds())
	return result.ok(), ctx.Err()
}

// tally summarizes a run. known counts the selected mutants, hunted counts the tested mutants, and blind counts the
// mutants that were skipped because no test detects them. waiting counts the bugs that need code that does not exist
// yet. general counts the kills by general checks, which excludes unit tests.
type tally struct {
	killed, general, hunted, known, blind, waiting int
	quick                                          bool
}

// ok reports whether no mutant survived. A blind mutant counts as a survivor, except in a quick run, which covers only
// the mutants that it tests.
func (t tally) ok() bool {
	if t.quick {
		return t.killed == t.hunted
	}
	return t.killed == t.known
}

// String prints "killed 89 of 102, by general means 88 (blind 13, waiting 54)".
func (t tally) String() string {
	verdict := ""
	if !t.ok() {
		verdict = "FAILED "
	}
	if t.quick {
		return fmt.Sprintf(
			"%squick hunt: killed %d of %d hunted, by general means %d, of %d in all (blind %d, waiting %d)",
			verdict, t.killed, t.hunted, t.general, t.known, t.blind, t.waiting)
	}
	return fmt.Sprintf("%skilled %d of %d, by general means %d (blind %d, waiting %d)",
		verdict, t.killed, t.known, t.general, t.blind, t.waiting)
}

// prepare builds an overlay of the tree that contains the selected mutants.
func prepare(ctx context.Context, selected []*entry) (*tree, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return nil, fmt.Errorf("no module here: %w", err)
	}
	temp, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return nil, err
	}
	return newTree(strings.TrimSpace(string(root)), temp, selected)
}

// testAll tests the mutants in parallel, one per processor.
func (rn *runner) testAll(ctx context.Context, selected []*entry) (killed, general int, survivors []result,
	used kills) {
	results := make([]chan result, len(selected))
	next := make(chan int)
	var workers sync.WaitGroup
	for i := range results {
		results[i] = make(chan result, 1)
	}
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := range next {
				results[i] <- rn.test(ctx, selected[i])
			}
		})
	}
	go func() {
		defer close(next)
		for i := range selected {
			next <- i
		}
	}()
	used = kills{}
	for i := range results {
		r := <-results[i]
		switch {
		case r.err != nil:
			fmt.Printf("%-34s ERROR %v\n", r.mutant.name, r.err)
			survivors = append(survivors, r)
		case r.by.killer == "":
			fmt.Printf("%-34s survived, %.1f s, %s\n", r.mutant.name, r.took.Seconds(), r.summary)
			survivors = append(survivors, r)
		default:
			fmt.Printf("%-34s %.1f s, %s\n", r.mutant.name, r.took.Seconds(), r.summary)
			used[r.mutant.name] = r.by
			killed++
			if r.general() {
				general++
			}
		}
	}
	workers.Wait()
	return killed, general, survivors, used
}

// checkBaseline runs every successful killer on the unmutated tree. Each killer must pass there.
func (rn *runner) checkBaseline(ctx context.Context, used kills) error {
	killers := map[kill]bool{}
	for _, k := range used {
		killers[k] = true
	}
	errs := make(chan error, len(killers))
	next := make(chan kill)
	for range runtime.GOMAXPROCS(0) {
		go func() {
			for k := range next {
				v, err := rn.tree.try(ctx, k, "", time.Hour)
				if err == nil && v.by.killer != "" {
					err = errors.New(v.summary)
				}
				if err != nil {
					err = fmt.Errorf("the tree as it is does not survive %s: %w", k, err)
				}
				errs <- err
			}
		}()
	}
	for k := range killers {
		next <- k
	}
	close(next)
	var all error
	for range killers {
		all = errors.Join(all, <-errs)
	}
	fmt.Printf("%-34s survives %d seeds and properties\n", "the tree as it is", len(killers))
	return all
}
