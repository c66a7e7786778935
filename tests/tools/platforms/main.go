// Command platforms type-checks the module in the working directory, tests included, for other platforms:
//
//	platforms windows/amd64 linux/386 …
//
// It type-checks the source of the module and its dependencies without generating code. That takes a few CPU seconds
// per platform, whereas go vet and go build compile every dependency for each platform, which takes minutes.
package main

import (
	"fmt"
	"os"
	"strings"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: platforms GOOS/GOARCH…")
		os.Exit(2)
	}
	wrong, err := checkAll(os.Args[1:], "./...")
	if err != nil {
		fmt.Fprintln(os.Stderr, "platforms:", err)
		os.Exit(1)
	}
	for _, text := range wrong {
		fmt.Fprintln(os.Stderr, text)
	}
	if len(wrong) > 0 {
		os.Exit(1)
	}
}

// checkAll returns each error once, with the platforms on which it occurs.
func checkAll(platforms []string, patterns ...string) ([]string, error) {
	files := newSource()
	where, found := map[string][]string{}, []string{}
	for _, platform := range platforms {
		texts, err := check(files, platform, patterns)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", platform, err)
		}
		for _, text := range texts {
			if where[text] == nil {
				found = append(found, text)
			}
			where[text] = append(where[text], platform)
		}
	}
	for i, text := range found {
		found[i] = fmt.Sprintf("%s (%s)", text, strings.Join(where[text], " "))
	}
	return found, nil
}
