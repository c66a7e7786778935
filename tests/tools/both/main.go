// Command both builds a program that has client-go and tikvx in one module, and runs it on a simulated cluster.
//
// It uses the version of client-go that clientgo/README.md names, unmodified. Where the module proxy does not have
// that version, -checkout names a checkout of it.
package main

import (
	_ "embed"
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
	clientGo = "github.com/tikv/client-go/v2"
	// version is the first commit of client-go that requires the same PD client, kvproto and gRPC as tikvx.
	version = "v2.0.8-0.20260807103401-b75f6efa8ddd"
)

func main() {
	checkout := flag.String("checkout", "", "take client-go from this `DIRECTORY`, and not from the module proxy")
	flag.Parse()
	if err := run(*checkout); err != nil {
		fmt.Fprintln(os.Stderr, "both:", err)
		os.Exit(1)
	}
	fmt.Println("both: ok")
}

func run(checkout string) error {
	path, err := os.MkdirTemp("", "both")
	if err != nil {
		return err
	}
	defer os.RemoveAll(path)
	m := module(path)
	if err := os.WriteFile(filepath.Join(path, "main.go"), []byte(program), 0o600); err != nil {
		return err
	}
	if err := m.write(); err != nil {
		return err
	}
	if checkout != "" {
		if err := m.useCheckout(checkout); err != nil {
			return err
		}
	}
	if err := m.run("mod", "tidy"); err != nil {
		return err
	}
	return m.run("run", "-trimpath", ".") // -trimpath lets later runs in other directories reuse the build cache
}

// module is the directory of the program's module.
type module string

// write creates a module that uses this checkout of tikvx and the same dependency versions.
func (m module) write() error {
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

// useCheckout replaces client-go with the checkout at path.
func (m module) useCheckout(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	return m.run("mod", "edit", "-replace", clientGo+"="+path)
}

// run runs the go command in the module. Its output is part of the error.
func (m module) run(args ...string) error {
	cmd := exec.Command("go", args...)
	cmd.Dir = string(m)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}
