package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// cache is a folder whose entries are named after their contents, so that concurrent commands can share it.
type cache string

func userCache() (cache, error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("no folder for the overlay: %w", err)
	}
	dir = filepath.Join(dir, "tikvx-simtest")
	return cache(dir), os.MkdirAll(dir, 0o700)
}

func (c cache) path(name string, content []byte) string {
	sum := sha256.Sum256(content)
	return filepath.Join(string(c), fmt.Sprintf("%x-%s", sum[:8], name))
}

// store returns the path of a file with the given content, which it writes if it is missing or damaged.
func (c cache) store(name string, content []byte) (string, error) {
	path := c.path(name, content)
	if stored, err := os.ReadFile(path); err == nil && bytes.Equal(stored, content) {
		return path, nil
	}
	file, err := os.CreateTemp(string(c), "partial")
	if err != nil {
		return "", err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(content)
	if err := errors.Join(err, file.Close()); err != nil {
		return "", err
	}
	return path, os.Rename(file.Name(), path)
}

// storeOverlay stores files that replace those below src, and returns the argument for -overlay.
func (c cache) storeOverlay(src string, files map[string][]byte) (string, error) {
	replace := map[string]string{}
	for name, text := range files {
		path, err := c.store(filepath.Base(name), text)
		if err != nil {
			return "", err
		}
		replace[filepath.Join(src, name)] = path
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	return c.store("overlay.json", index)
}

// link returns the path of a symbolic link to a folder.
func (c cache) link(dir string) (string, error) {
	path := c.path("go", []byte(dir))
	err := os.Symlink(dir, path)
	if target, _ := os.Readlink(path); target == dir {
		return path, nil
	}
	return "", err
}
