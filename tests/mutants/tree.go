package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// tree is the module with the selected mutants overlaid, and the programs built from it.
type tree struct {
	root, temp string
	combined   *combined
	overlay    string

	// building serializes builds, because the go command uses all processors.
	building sync.Mutex
	programs map[string]*program
}

// program is a compiled command or, if its name ends with testProgram, a package's test binary.
type program struct {
	tree              *tree
	name, binary, dir string
}

const testProgram = ".test"

// newTree writes the mutated files to temp, together with the overlay file that the go command reads.
func newTree(root, temp string, list []*entry) (*tree, error) {
	f, err := combine(list, func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(root, name)) })
	if err != nil {
		return nil, err
	}
	replace := map[string]string{}
	for name, text := range f.files {
		file := filepath.Join(temp, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
		replace[filepath.Join(root, name)] = file
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	t := &tree{
		root: root, temp: temp, combined: f, overlay: filepath.Join(temp, "overlay.json"), programs: map[string]*program{},
	}
	return t, os.WriteFile(t.overlay, text, 0o644)
}

// program returns a program of the tree, and compiles it on first use.
func (t *tree) program(ctx context.Context, name string) (*program, error) {
	t.building.Lock()
	defer t.building.Unlock()
	if p := t.programs[name]; p != nil {
		return p, nil
	}
	p := &program{tree: t, name: name, binary: filepath.Join(t.temp, strings.ReplaceAll(name, "/", "_")), dir: t.root}
	pkg, tests := strings.CutSuffix(name, testProgram)
	args := []string{"build"}
	if tests {
		args, p.dir = []string{"test", "-c", "-vet=off"}, filepath.Join(t.root, pkg)
	}
	args = append(args, "-overlay", t.overlay, "-ldflags=-s -w", "-o", p.binary, "./"+pkg)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = t.root
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s does not build: %w\n%s", name, err, out)
	}
	t.programs[name] = p
	return p, nil
}

var errKilled = errors.New("the program failed")

// run runs the program with the named mutant, or with none if mutant is empty. It returns errKilled for a non-zero exit
// status.
func (p *program) run(ctx context.Context, mutant string, limit time.Duration, args ...string) (
	[]byte, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.binary, args...)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), mutantEnv+"="+strconv.Itoa(p.tree.combined.numbers[mutant]))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		err = errKilled
	}
	return out, time.Since(began), err
}
