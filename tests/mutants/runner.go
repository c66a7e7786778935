package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A killer is a check that can detect a mutant. bySeeds runs simulator seeds in sequence, and may be followed by the
// only scenario or workload to run. byExplore is the prefix of a killer that runs the model checker on small
// configurations. Any other killer is a property test, written as a package, a test name, and an optional number of
// cases (default 1000).
const (
	bySeeds   = "seeds"
	byExplore = "explore "
)

// limit is the time limit of a search or a test, excluding the build. A run of seeds is limited to maxSeeds seeds
// instead, so that a slow machine kills the same mutants. Its time limit, seedsLimit, is only a backstop. A seed
// that exceeds seedLimit hangs.
const (
	limit      = 60 * time.Second
	maxSeeds   = 1000
	seedsLimit = 30 * time.Minute
	seedLimit  = 20 * time.Second
)

// runner tests the mutants of one tree.
type runner struct {
	tree  *tree
	known kills
}

// verdict is the result of one killer. by is empty if the mutant survived.
type verdict struct {
	by      kill
	summary string
	took    time.Duration
	// exceeded is the time limit that ended the check, or 0.
	exceeded time.Duration
}

// result is the final verdict on a mutant.
type result struct {
	verdict
	mutant *entry
	err    error
}

// general reports whether a general check killed the mutant, as opposed to a unit test written for one case.
func (r *result) general() bool {
	return r.by.killer != "" && !slices.Contains(r.mutant.units, r.by.killer)
}

// test runs the mutant's killers in order, until one kills it.
func (rn *runner) test(ctx context.Context, e *entry) result {
	r := result{mutant: e}
	var took time.Duration
	for _, killer := range rn.known.killers(e) {
		r.verdict, r.err = rn.tree.try(ctx, killer, e.name, limit)
		if r.exceeded != 0 {
			r.err = rn.tree.confirmHang(ctx, r.verdict)
		}
		if took += r.took; r.err != nil || r.by.killer != "" {
			break
		}
	}
	r.took = took
	return r
}

// confirmHang returns an error unless the mutant, and not a busy machine, has caused a timeout. The unmutated tree must
// now pass the same check in a quarter of the time limit.
func (t *tree) confirmHang(ctx context.Context, v verdict) error {
	base, err := t.try(ctx, v.by, "", v.exceeded)
	switch {
	case err != nil:
	case base.by.killer != "":
		return fmt.Errorf("%s timed out, and fails without the mutant too: %s", v.by, base.summary)
	case base.took > v.exceeded/4:
		return fmt.Errorf("%s timed out after %v, but takes %v without the mutant", v.by, v.exceeded, base.took)
	}
	return err
}

// try runs one killer on a mutant, or on the unmutated tree if mutant is empty.
func (t *tree) try(ctx context.Context, k kill, mutant string, left time.Duration) (verdict, error) {
	switch {
	case strings.HasPrefix(k.killer, bySeeds):
		return t.seeds(ctx, k, mutant)
	case strings.HasPrefix(k.killer, byExplore):
		return t.explore(ctx, k, mutant, left)
	}
	return t.property(ctx, k, mutant, left)
}

// seeds runs the killer's seeds or, if it has none, the first maxSeeds seeds.
func (t *tree) seeds(ctx context.Context, k kill, mutant string) (verdict, error) {
	p, err := t.program(ctx, "tests/mutants/hunt")
	if err != nil {
		return verdict{}, err
	}
	if k.count == 0 {
		k.first, k.count = 1, maxSeeds
	}
	out, took, err := p.run(ctx, mutant, seedsLimit+limit, "-timeout", seedLimit.String(), "-time", seedsLimit.String(),
		"-first", fmt.Sprint(k.first), "-seeds", fmt.Sprint(k.count), "-only", strings.TrimSpace(k.killer[len(bySeeds):]))
	v := verdict{summary: lastLine(out), took: took}
	var n uint64
	if _, scanErr := fmt.Sscanf(v.summary, "killed seeds=%d", &n); scanErr == nil {
		v.by = kill{k.killer, k.first, n}
		return v, nil
	}
	if _, scanErr := fmt.Sscanf(v.summary, "killed seed=%d", &n); scanErr == nil {
		v.by = kill{k.killer, n, 1}
		if strings.HasSuffix(v.summary, "the run does not end") {
			v.exceeded = seedLimit
		}
		return v, nil
	}
	// A crash, such as a stack overflow, ends the program without a result line. So do a signal and a machine without
	// memory or threads, which prove nothing.
	has := func(text string) bool { return bytes.Contains(out, []byte(text)) }
	crashed := (has("fatal error: ") || has("panic: ")) && !has("out of memory") && !has("newosproc")
	if errors.Is(err, errKilled) && crashed {
		v.by, err = kill{k.killer, k.first, 1}, nil
	}
	return v, err
}

// explore runs the model checker on the configurations whose names contain the killer's text. If the search exceeds the
// time limit, the mutant survives this killer.
func (t *tree) explore(ctx context.Context, k kill, mutant string, left time.Duration) (verdict, error) {
	p, err := t.program(ctx, "tests/explore")
	if err != nil {
		return verdict{}, err
	}
	only := strings.TrimPrefix(k.killer, byExplore)
	out, took, err := p.run(ctx, mutant, left, "-quick", "-blind", "-only", only)
	v := verdict{summary: "survived " + k.killer, took: took}
	switch {
	case errors.Is(err, errKilled) && bytes.Contains(out, []byte("\nexplore: FAILED")):
		v.by, v.summary = k, lastLine(out) // each failing configuration prints one line
		return v, nil
	case errors.Is(err, errKilled) && took >= left:
		return v, nil
	case err != nil:
		return v, fmt.Errorf("%w: %s", err, out)
	}
	return v, nil
}

// property runs a property test.
func (t *tree) property(ctx context.Context, k kill, mutant string, left time.Duration) (verdict, error) {
	words := append(strings.Fields(k.killer), "1000")
	pkg, test, checks := words[0], words[1], words[2]
	p, err := t.program(ctx, pkg+testProgram)
	if err != nil {
		return verdict{}, err
	}
	args := []string{"-test.run", "^" + test + "$", "-test.timeout", left.String()}
	if t.usesRapid(pkg) {
		args = append(args, "-rapid.seed=1", "-rapid.nofailfile", "-rapid.shrinktime=1ms", "-rapid.checks="+checks)
	}
	out, took, err := p.run(ctx, mutant, left+limit/2, args...)
	v := verdict{summary: "survived " + k.killer, took: took}
	switch {
	case err == nil:
		return v, nil
	case !errors.Is(err, errKilled) || !bytes.Contains(out, []byte("--- FAIL")) && !bytes.Contains(out, []byte("panic: ")):
		return v, fmt.Errorf("%w: %s", err, out)
	}
	v.by, v.summary = k, "killed by "+k.killer
	if bytes.Contains(out, []byte("panic: test timed out")) {
		v.exceeded, v.summary = left, v.summary+", which does not end"
	}
	return v, nil
}

// usesRapid reports whether a package's tests import rapid, and so accept its flags.
func (t *tree) usesRapid(pkg string) bool {
	files, _ := filepath.Glob(filepath.Join(t.root, pkg, "*_test.go"))
	return slices.ContainsFunc(files, func(name string) bool {
		text, err := os.ReadFile(name)
		return err == nil && bytes.Contains(text, []byte(`"pgregory.net/rapid"`))
	})
}

func lastLine(out []byte) string {
	out = bytes.TrimSpace(out)
	return string(out[bytes.LastIndexByte(out, '\n')+1:])
}
