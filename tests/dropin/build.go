package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	clientGo = "github.com/tikv/client-go/v2"
	tikvx    = "github.com/tikvx/tikvx"
	// source is the folder of the client-go program under test. newerModule is the folder whose go.mod and go.sum select
	// the newer generation of client-go.
	source      = "tests/dropin/program"
	newerModule = "tests/peer"
	// workload is a module that newerModule requires through a relative path. The program does not use it.
	workload = tikvx + "/tests/support/workload"
)

// taggedGeneration names the generation of client-go's last tag.
const taggedGeneration = "v2.0.7"

// generation holds the paths of the program's two builds for one generation of client-go's API: the build against
// client-go, and the build against the module clientgo.
type generation struct{ name, clientGo, module string }

// program is an executable with its flags.
type program []string

// programs returns the build against client-go, and the build against the module clientgo.
func (g generation) programs() [2]program { return [2]program{{g.clientGo, "-hangs"}, {g.module}} }

// buildAll builds the four programs in dir, and the command tikvx at the path server. It has no deadline, because with
// empty caches the build time depends only on the machine and the network.
func buildAll(ctx context.Context, dir, server string) ([]generation, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	if _, err := command(ctx, ".", nil, "go", "build", "-o", server, "./cmd/tikvx"); err != nil {
		return nil, err
	}
	fromTag, err := publish(ctx, dir)
	if err != nil {
		return nil, err
	}
	builds := []build{
		{name: "old-client-go", moduleFiles: source},
		{name: "old-module", moduleFiles: source, replaces: []string{
			clientGo + "=" + filepath.Join(root, "clientgo"), tikvx + "=" + root,
		}},
		{name: "new-client-go", moduleFiles: newerModule, tags: "valueentry"},
		{name: "new-module", moduleFiles: newerModule, tags: "valueentry", env: fromTag, replaces: []string{
			clientGo + "=" + tikvx + "/clientgo/v2@v2.0.0", tikvx + "=" + tikvx + "@v0.1.0",
		}},
	}
	var programs []string
	for _, b := range builds {
		program, err := b.run(ctx, filepath.Join(dir, b.name))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", b.name, err)
		}
		programs = append(programs, program)
	}
	return []generation{{taggedGeneration, programs[0], programs[1]}, {"valueentry", programs[2], programs[3]}}, nil
}

// build is one way to build the program.
type build struct {
	name string
	// moduleFiles is the folder whose go.mod and go.sum the build begins with.
	moduleFiles, tags string
	replaces, env     []string
}

// run builds the program in dir as a user would, and returns its path.
func (b build) run(ctx context.Context, dir string) (string, error) {
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		return "", err
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join(b.moduleFiles, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), text, 0o600)
		}
		if err != nil {
			return "", err
		}
	}
	edit := []string{"go", "mod", "edit", "-droprequire", workload}
	for _, r := range b.replaces {
		edit = append(edit, "-replace", r)
	}
	if _, err := command(ctx, dir, b.env, edit...); err != nil {
		return "", err
	}
	// -trimpath lets later runs in other folders reuse the build cache.
	program := filepath.Join(dir, "program")
	_, err := command(ctx, dir, b.env, "go", "build", "-mod=mod", "-trimpath", "-tags", b.tags, "-o", program, ".")
	return program, err
}

// publish commits the working tree's Go files to a new Git repository in dir, and tags the modules tikvx and clientgo.
// It returns the environment in which the go command fetches both from that repository, into a separate module cache.
func publish(ctx context.Context, dir string) (env []string, _ error) {
	repository := filepath.Join(dir, "tikvx.git")
	git := []string{"git", "-c", "user.name=dropin", "-c", "user.email=dropin@example.com", "--git-dir", repository}
	for _, args := range [][]string{
		{"init", "--quiet", "--bare"},
		{"--work-tree", ".", "add", "--", "*.go", "*go.mod", "*go.sum", "adapters", "app", "internal"},
		{"--work-tree", ".", "commit", "--quiet", "--no-gpg-sign", "--no-verify", "--message", "release"},
		{"update-ref", "refs/tags/v0.1.0", "HEAD"},
		{"update-ref", "refs/tags/clientgo/v2.0.0", "HEAD"},
	} {
		if _, err := command(ctx, ".", nil, slices.Concat(git, args)...); err != nil {
			return nil, err
		}
	}
	out, err := command(ctx, ".", nil, "go", "env", "GOMODCACHE", "GOPROXY", "GOFLAGS")
	if err != nil {
		return nil, err
	}
	settings := strings.Split(out, "\n")
	return []string{
		"GOMODCACHE=" + filepath.Join(dir, "modules"), "GOFLAGS=-modcacherw " + settings[2], "GOPRIVATE=" + tikvx,
		"GOPROXY=file://" + filepath.ToSlash(settings[0]) + "/cache/download," + settings[1],
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url." + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + tikvx,
		"GIT_ALLOW_PROTOCOL=file",
	}, nil
}

// command runs a program in dir with additional environment variables, and returns its standard output.
func command(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var problems strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), env...), &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, &problems)
	}
	return string(out), nil
}
