// Package manual lists the pages of the documentation for the checks of links, code and commands.
package manual

import (
	"io/fs"
	"path"
	"slices"
)

// Pages returns the Markdown files in the root of a repository, README.md first, those in clientgo, and those at any
// depth below docs.
func Pages(repository fs.FS) ([]string, error) {
	pages, err := fs.Glob(repository, "*.md")
	if err != nil {
		return nil, err
	}
	if i := slices.Index(pages, "README.md"); i > 0 {
		pages[0], pages[i] = pages[i], pages[0]
	}
	porting, err := fs.Glob(repository, "clientgo/*.md")
	if err != nil {
		return nil, err
	}
	pages = append(pages, porting...)
	err = fs.WalkDir(repository, "docs", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	})
	return pages, err
}
