// Command rootpage generates api_gen.go, the part of the root package that re-exports packages app and ports.
//
// Go's documentation tools show no comment, field or method of the type behind an alias. The generated file therefore
// repeats the comment of each name, the declaration of each type, and the signature and first sentence of each method.
// The names and the groups of methods are listed by hand in names.go; those for query engines are in engines.go. After
// a change to a list, or to an exported declaration or comment of app, internal/drive or ports, run this in the
// module's root:
//
//	go run ./tests/tools/rootpage
package main

import (
	"bytes"
	"fmt"
	"os"
)

// output is the name of the generated file.
const output = "api_gen.go"

func main() {
	if err := update(); err != nil {
		fmt.Fprintln(os.Stderr, "rootpage:", err)
		os.Exit(1)
	}
}

// update writes the generated file unless it is up to date.
func update() error {
	p, err := loadPage(".")
	if err != nil {
		return err
	}
	text, err := p.generate()
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(output); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := os.WriteFile(output, text, 0o644); err != nil {
		return err
	}
	fmt.Println("rootpage: wrote", output)
	return nil
}
