// Command both builds a program that has client-go and tikvx in one module, and runs it on a simulated cluster.
//
// From commit b75f6efa8ddd (7 August 2026) on, client-go requires the same versions of PD's client, kvproto and gRPC as
// tikvx. "go run ./tests/tools/both -version v2.0.8-0.20260807103401-b75f6efa8ddd" uses that version unmodified. The
// default is the older version that tests/peer uses. A copy of it is patched for the newer dependencies, as client-go
// itself was later.
package main

import (
	_ "embed"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// program is embedded as text, because this module must not depend on client-go.
//
//go:embed testdata/main.go.txt
var program string

const (
	clientGo       = "github.com/tikv/client-go/v2"
	adaptedVersion = "v2.0.8-0.20250528090949-e84f1a780fa6"
)

func main() {
	version := flag.String("version", adaptedVersion, "version of client-go")
	flag.Parse()
	if err := run(*version); err != nil {
		fmt.Fprintln(os.Stderr, "both:", err)
		os.Exit(1)
	}
	fmt.Println("both: ok")
}

func run(version string) error {
	path, err := os.MkdirTemp("", "both")
	if err != nil {
		return err
	}
	defer os.RemoveAll(path)
	m := module(path)
	if err := os.WriteFile(filepath.Join(path, "main.go"), []byte(program), 0o600); err != nil {
		return err
	}
	if err := m.write(version); err != nil {
		return err
	}
	if version == adaptedVersion {
		if err := m.adapt(); err != nil {
			return err
		}
	}
	if _, err := m.run("mod", "tidy"); err != nil {
		return err
	}
	_, err = m.run("run", "-trimpath", ".") // -trimpath lets later runs in other directories reuse the build cache
	return err
}

// module is the directory of the program's module.
type module string

// write creates a module that uses this checkout of tikvx and the same dependency versions.
func (m module) write(version string) error {
	text, err := os.ReadFile("go.mod")
	if err != nil {
		return err
	}
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	const tikvx = "github.com/tikvx/tikvx"
	lines := strings.Replace(string(text), "module "+tikvx, "module both", 1) +
		"\nrequire " + tikvx + " v0.0.0\nreplace " + tikvx + " => " + root + "\nrequire " + clientGo + " " + version + "\n"
	sums, err := os.ReadFile("go.sum")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(string(m), "go.sum"), sums, 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(string(m), "go.mod"), []byte(lines), 0o600)
}

// run runs the go command in the module and returns its standard output.
func (m module) run(args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = string(m)
	var problems strings.Builder
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s%s", strings.Join(args, " "), err, out, &problems)
	}
	return out, nil
}

// adapt replaces client-go with a patched copy that compiles with the newer dependencies.
func (m module) adapt() error {
	out, err := m.run("mod", "download", "-json", clientGo+"@"+adaptedVersion)
	if err != nil {
		return err
	}
	var source struct{ Dir string }
	if err := json.Unmarshal(out, &source); err != nil {
		return err
	}
	to := filepath.Join(string(m), "client-go")
	if err := os.CopyFS(to, os.DirFS(source.Dir)); err != nil {
		return err
	}
	for _, c := range changes {
		path := filepath.Join(to, c.file)
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !strings.Contains(string(text), c.old) {
			return fmt.Errorf("%s has no %q", path, c.old)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(string(text), c.old, c.new)), 0o600); err != nil {
			return err
		}
	}
	_, err = m.run("mod", "edit", "-replace", clientGo+"=./client-go")
	return err
}
