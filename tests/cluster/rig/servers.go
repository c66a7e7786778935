package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Servers are the programs that a run starts.
type Servers struct {
	// PD is the path of the user's pd-server or of the stand-in.
	PD string
	// TiKV is the path of a tikv-server. If it is empty, the stand-in stores at the paths Unistore and Raft are used.
	TiKV, Unistore, Raft string
	// PDName and StoreName name the servers with their versions.
	PDName, StoreName string
	// raftModule is the directory from which Raft is built. It is empty without the stand-in stores.
	raftModule string
}

// Real reports whether the stores are real TiKV.
func (s Servers) Real() bool { return s.TiKV != "" }

// String names the servers with their versions.
func (s Servers) String() string { return s.StoreName + " under " + s.PDName }

// FromEnvironment is [Choose] with the paths in TIKV_SERVER and PD_SERVER.
func FromEnvironment(ctx context.Context, root string) (Servers, error) {
	return Choose(ctx, root, os.Getenv("TIKV_SERVER"), os.Getenv("PD_SERVER"))
}

// Choose validates the paths of a tikv-server and a pd-server, and builds a stand-in for each path that is empty.
// Relative paths are resolved against root, the repository's root directory.
func Choose(ctx context.Context, root, tikv, pd string) (s Servers, err error) {
	if tikv != "" && pd == "" {
		return s, errors.New("TIKV_SERVER needs PD_SERVER: TiKV must not be newer than its PD, and the rig's is old")
	}
	if tikv != "" {
		if s.TiKV, s.StoreName, err = identify(ctx, root, tikv, "TiKV"); err != nil {
			return s, fmt.Errorf("TIKV_SERVER: %w", err)
		}
	}
	if pd != "" {
		if s.PD, s.PDName, err = identify(ctx, root, pd, "PD"); err != nil {
			return s, fmt.Errorf("PD_SERVER: %w", err)
		}
	}
	if pd == "" {
		err = s.buildPD(ctx, root)
	}
	if err == nil && tikv == "" {
		err = s.buildUnistore(ctx, root)
	}
	return s, err
}

// Patterns for the output of --version. Only TiKV prints its name and its build profile, which is "release" or the
// unoptimised "dev".
var (
	releaseLine = regexp.MustCompile(`(?m)^Release Version: +(\S+)`)
	commitLine  = regexp.MustCompile(`(?m)^Git Commit Hash: +([0-9a-f]{8})`)
	profileLine = regexp.MustCompile(`(?m)^Profile: +(dev|debug)\b`)
)

// identify returns the absolute path of a server, and its name with the version that it reports. kind is TiKV or PD.
func identify(ctx context.Context, root, path, kind string) (absolute, name string, _ error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(root, path)
	}
	if _, err := exec.LookPath(path); err != nil {
		return "", "", fmt.Errorf("%s is not a program: %w", path, errors.Unwrap(err))
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	output, err := exec.CommandContext(ctx, path, "--version").CombinedOutput()
	text := string(output)
	first, _, _ := strings.Cut(text, "\n")
	if err != nil {
		return "", "", fmt.Errorf("%s --version: %w: %q", path, err, first)
	}
	release := releaseLine.FindStringSubmatch(text)
	if release == nil || strings.HasPrefix(text, "TiKV") != (kind == "TiKV") {
		return "", "", fmt.Errorf("%s is not a %s-server: --version prints %q", path, strings.ToLower(kind), first)
	}
	var details []string
	if commit := commitLine.FindStringSubmatch(text); commit != nil {
		details = append(details, commit[1])
	}
	if profileLine.MatchString(text) {
		details = append(details, "unoptimised")
	}
	name = kind + " " + release[1]
	if len(details) > 0 {
		name += " (" + strings.Join(details, ", ") + ")"
	}
	return path, name, nil
}
