// Command docs checks the project's documentation:
//
//   - The Go code in the pages is compiled and run. So are the files that they tell a reader to save in one module.
//   - The tikvx commands in the pages run against "tikvx serve". Blocks that are marked as not run are listed.
//   - The links of all Markdown files lead to existing files and headings. So do the names of pages in the comments
//     and messages of the code, in all modules.
//   - The migration pages answer for each exported name of client-go, or name it as deprecated or internal there. The
//     names that they give for tikvx exist.
//   - The examples call every method of Admin and Raw.
//
// With QUICK=1 it does not run the examples, which "go test ./..." runs too.
package main

import (
	"fmt"
	"os"
	"os/exec"
)

func main() {
	if err := check(); err != nil {
		fmt.Fprintln(os.Stderr, "docs:", err)
		os.Exit(1)
	}
}

// check runs all checks in the current directory, and prints a summary.
func check() error {
	names, err := sourceFiles(os.DirFS("."))
	if err != nil {
		return err
	}
	links, err := checkLinks(os.DirFS("."), names)
	if err != nil {
		return err
	}
	packages, err := checkCodeBlocks(".")
	if err != nil {
		return err
	}
	if err := runCode(packages); err != nil {
		return err
	}
	if err := checkExampleCoverage("."); err != nil {
		return err
	}
	migration, err := checkMigrationPages(os.DirFS("."), clientGoList)
	if err != nil {
		return err
	}
	pages, notRun, err := listNotRun(os.DirFS("."))
	if err != nil {
		return err
	}
	for _, block := range notRun {
		fmt.Println("docs: not run:", block)
	}
	fmt.Println("docs: client-go:", migration)
	fmt.Printf("docs: ok pages=%d links=%d\n", pages, links)
	return nil
}

// runCode runs the programs and commands of all pages, and the examples of the packages that the pages quote.
func runCode(packages []string) error {
	runs := [][]string{{"./cmd/tikvx", "-run", "Of(Pages|Help)$", "-pages", "."}}
	if os.Getenv("QUICK") == "" {
		runs = append(runs, append([]string{"-run", "^(Example|TestPages|TestExamples)", "."}, packages...))
	}
	for _, args := range runs {
		test := exec.Command("go", append([]string{"test", "-vet=off"}, args...)...)
		if out, err := test.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
	}
	return nil
}
