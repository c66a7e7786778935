package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// toolchain describes the Go that go test would use, in the words of go env.
type toolchain struct{ GOROOT, GOVERSION, GOMODCACHE, GOFLAGS string }

func findToolchain(chdir []string) (tc toolchain, _ error) {
	query := []string{"-json", "GOROOT", "GOVERSION", "GOMODCACHE", "GOFLAGS"}
	cmd := exec.Command("go", slices.Concat([]string{"env"}, chdir, query)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &tc)
	}
	if err != nil {
		return tc, fmt.Errorf("go env: %w", err)
	}
	return tc, nil
}

// command returns go test with the overlay and the given arguments.
func (tc toolchain) command(c cache, chdir, args []string) (*exec.Cmd, error) {
	if hasOverlay(args) || hasOverlay(strings.Fields(tc.GOFLAGS)) {
		return nil, errors.New("go test takes only one overlay: remove -overlay from the arguments and from GOFLAGS")
	}
	files, err := derive(os.DirFS(filepath.Join(tc.GOROOT, "src")))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", tc.GOVERSION, err)
	}
	root, program, env := tc.GOROOT, "go", os.Environ()
	if below, err := filepath.Rel(tc.GOMODCACHE, root); err == nil && filepath.IsLocal(below) {
		// Go accepts no overlay for a path in the module cache, so a downloaded toolchain gets a second path.
		if root, err = c.link(root); err != nil {
			return nil, fmt.Errorf("%s is in the module cache, where Go allows no overlay; install it elsewhere, "+
				"or allow symbolic links: %w", tc.GOVERSION, err)
		}
		program = filepath.Join(root, "bin", "go")
		env = append(env, "GOROOT="+root, "GOTOOLCHAIN=local")
	}
	overlay, err := c.storeOverlay(filepath.Join(root, "src"), files)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, slices.Concat([]string{"test"}, chdir, []string{"-overlay=" + overlay}, args)...)
	cmd.Env = env
	return cmd, nil
}
