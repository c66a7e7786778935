// Command rootpage writes the comments of the root package. Its names are aliases of names in packages app and ports,
// and go doc shows no methods, fields and comments of what an alias stands for. So each name has the whole text of the
// original, and each type a list of its methods or its fields. Run it after these have changed:
//
//	go run ./tests/tools/rootpage
package main

import (
	"fmt"
	"os"
)

func main() {
	changed, err := update(".")
	if err != nil {
		fmt.Fprintln(os.Stderr, "rootpage:", err)
		os.Exit(1)
	}
	for _, file := range changed {
		fmt.Println("rootpage: wrote", file)
	}
}

// update writes the files of the root package whose comments are not as they should be, and returns their names.
func update(root string) (changed []string, err error) {
	files, err := rendered(root)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if f.before == f.after {
			continue
		}
		if err := os.WriteFile(f.name, []byte(f.after), 0o644); err != nil {
			return changed, err
		}
		changed = append(changed, f.name)
	}
	return changed, nil
}
