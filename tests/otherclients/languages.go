package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// language is one client with its program.
type language struct {
	// folder is the folder of the program, relative to the folder tests.
	name, folder string
	// tools lists commands that succeed if the language's tools are installed.
	tools [][]string
	// install installs the client, builds the program in source, and returns the program's command. It writes only
	// to the path out and to the tools' caches.
	install func(ctx context.Context, source, out string) (command []string, err error)
	// readsTuples is set if the program's checks of transactional keys expect the key of [writeTuple].
	readsTuples bool
}

// interpreter is the only Python for which tikv-client 0.0.4 has a build on Linux.
const interpreter = "python3.11"

var languages = []language{
	{name: "Go", folder: "peer/check", install: installGo},
	{
		name: "Python", folder: "otherclients/python", install: installPython, readsTuples: true,
		tools: [][]string{{interpreter, "-c", "import ensurepip"}},
	},
	{
		name: "Java", folder: "otherclients/java", install: installJava,
		tools: [][]string{{"javac", "-version"}, {"mvn", "--version"}},
	},
}

// available returns the languages whose tools are installed. If required is set, a missing tool is an error.
func available(ctx context.Context, all []language, required bool) (found []language, err error) {
	for _, l := range all {
		missing := ""
		for _, tool := range l.tools {
			if missing == "" && execute(ctx, tool...) != nil {
				missing = strings.Join(tool, " ")
			}
		}
		switch {
		case missing == "":
			found = append(found, l)
		case required:
			return nil, fmt.Errorf("the tools of %s are missing: %q fails", l.name, missing)
		default:
			fmt.Printf("clients: %s is left out, because %q fails\n", l.name, missing)
		}
	}
	return found, nil
}

// execute runs a command. Its output becomes part of the error.
func execute(ctx context.Context, command ...string) error {
	if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return nil
}

func installGo(ctx context.Context, source, out string) ([]string, error) {
	return []string{out}, execute(ctx, "go", "-C", source, "build", "-o", out, ".")
}

func installPython(ctx context.Context, source, out string) ([]string, error) {
	python := filepath.Join(out, "bin", "python")
	if execute(ctx, python, "-c", "import pip") != nil {
		if err := execute(ctx, interpreter, "-m", "venv", "--clear", out); err != nil {
			return nil, err
		}
	}
	return []string{python, filepath.Join(source, "check.py")},
		execute(ctx, python, "-m", "pip", "install", "--requirement", filepath.Join(source, "requirements.txt"))
}

// quickStart keeps a short-lived JVM from spending most of its time in the optimizing compiler.
const quickStart = "-XX:TieredStopAtLevel=1"

func installJava(ctx context.Context, source, out string) ([]string, error) {
	list := filepath.Join(out, "classpath")
	err := execute(ctx, "mvn", "--batch-mode", "--quiet", "--file", filepath.Join(source, "pom.xml"),
		"dependency:build-classpath", "-Dmdep.outputFile="+list)
	if err != nil {
		return nil, err
	}
	jars, err := os.ReadFile(list)
	if err != nil {
		return nil, err
	}
	path := out + string(os.PathListSeparator) + strings.TrimSpace(string(jars))
	return []string{"java", quickStart, "-cp", path, "Check"},
		execute(ctx, "javac", "-J"+quickStart, "-cp", path, "-d", out, filepath.Join(source, "Check.java"))
}
