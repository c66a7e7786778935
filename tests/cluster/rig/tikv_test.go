package rig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// script writes a shell script that prints text, and returns its path.
func script(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\nprintf '"+text+"'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

const (
	tikvVersion = `TiKV \nRelease Version:   8.5.7\nGit Commit Hash:   0123456789abcdef\nProfile:           dev\n`
	pdVersion   = `Release Version: v8.5.7\nGit Commit Hash: None\n`
)

func TestServersAreNamedWithTheirVersions(t *testing.T) {
	root := t.TempDir()
	tikv := script(t, root, "tikv", tikvVersion)
	script(t, root, "pd", pdVersion)
	s, err := Choose(t.Context(), root, tikv, "pd")
	const want = "TiKV 8.5.7 (01234567, unoptimised) under PD v8.5.7"
	if err != nil || !s.Real() || s.String() != want || s.PD != filepath.Join(root, "pd") {
		t.Fatalf("%#v, %v", s, err)
	}
}

func TestRefuseWrongServers(t *testing.T) {
	root := t.TempDir()
	tikv, pd := script(t, root, "tikv", tikvVersion), script(t, root, "pd", pdVersion)
	for _, c := range []struct{ tikv, pd, want string }{
		{tikv, "", "TIKV_SERVER needs PD_SERVER"},
		{"127.0.0.1:20160", pd, "TIKV_SERVER: " + root + "/127.0.0.1:20160 is not a program"},
		{tikv, root, "PD_SERVER: " + root + " is not a program"},
		{pd, tikv, "TIKV_SERVER: " + pd + " is not a tikv-server"},
		{"", tikv, "PD_SERVER: " + tikv + " is not a pd-server"},
		{tikv, script(t, root, "other", "other 1.0"), `is not a pd-server: --version prints "other 1.0"`},
	} {
		if _, err := Choose(t.Context(), root, c.tikv, c.pd); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q, %q: %v, want %s", c.tikv, c.pd, err, c.want)
		}
	}
}

func TestSettingsBecomeTables(t *testing.T) {
	file := filepath.Join(t.TempDir(), "toml")
	err := writeSettings(file, Settings{"a.b.c": 1, "a.d": "old", "top": true}, Settings{"a.d": []string{"new"}})
	text, _ := os.ReadFile(file)
	if want := "top = true\n[a]\nd = [\"new\"]\n[a.b]\nc = 1\n"; err != nil || string(text) != want {
		t.Fatalf("%q, %v", text, err)
	}
}

func TestPanicsAreFoundInLogs(t *testing.T) {
	const healthy = `[2026/08/01 10:00:00.000 +00:00] [INFO] [server.rs:1] ["using config"] [panic-when-unexpected=false]`
	for _, c := range []struct {
		last    string
		crashed bool
		want    string
	}{
		{healthy, false, ""},
		{`[2026/08/01 10:00:01.000 +00:00] [FATAL] [lib.rs:480] ["invalid max_ts update"]`, true, "invalid max_ts"},
		{"thread 'main' panicked at src/main.rs:1:1:", false, "panicked at"},
		{healthy, true, "ended by itself"},
	} {
		log := filepath.Join(t.TempDir(), "log")
		if err := os.WriteFile(log, []byte(healthy+"\n"+c.last+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		cluster := &Cluster{Real: true, Stores: []*Process{{logs: log, crashed: c.crashed}}}
		found, err := cluster.Panics()
		if err != nil || (len(found) == 0) != (c.want == "") || !strings.Contains(strings.Join(found, ""), c.want) {
			t.Errorf("%s: %q, %v", c.last, found, err)
		}
	}
}
