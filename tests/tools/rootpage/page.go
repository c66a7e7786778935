package main

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

// page is the list of names, resolved against the source packages.
type page struct {
	*source
	// entries holds the entries of each subject, in the order of subjects.
	entries [][]entry
	// rootNames maps a symbol of a source package to its name in the root package.
	rootNames map[symbol]string
}

// An entry is one declaration of the generated file: a type, a function, or one or more constants.
type entry []*declaration

func loadPage(root string) (*page, error) {
	src, err := loadSource(root)
	if err != nil {
		return nil, err
	}
	// Users of the root package call tikvx.Open in place of app.Open, so references to app.Open become Open. app.New gets
	// no root name, because comments contrast it with Open.
	p := &page{source: src, rootNames: map[symbol]string{{"app", "Open"}: "Open"}}
	var all []*declaration
	for _, s := range subjects {
		var entries []entry
		for name := range strings.FieldsSeq(s.names) {
			e, err := p.resolve(name)
			if err != nil {
				return nil, err
			}
			entries, all = append(entries, e), append(all, e...)
		}
		p.entries = append(p.entries, entries)
	}
	// The original of an alias gets the alias's name, unless the original is listed itself.
	for _, d := range all {
		p.rootNames[p.original(d).symbol] = d.name
	}
	for _, d := range all {
		p.rootNames[d.symbol] = d.name
	}
	return p, nil
}

// resolve returns the entry for one name in subjects.
func (p *page) resolve(listed string) (entry, error) {
	name, wholeBlock := strings.CutSuffix(listed, "...")
	sym := symbol{"app", name}
	if pkg, rest, qualified := strings.Cut(name, "."); qualified {
		sym = symbol{pkg, rest}
	}
	d := p.decls[sym]
	if d == nil || wholeBlock && d.block == nil {
		return nil, fmt.Errorf("%s is listed, but not declared", listed)
	}
	if !wholeBlock {
		return entry{d}, nil
	}
	var e entry
	for _, spec := range d.block.Specs {
		for _, id := range spec.(*ast.ValueSpec).Names {
			if c := p.decls[symbol{d.pkg, id.Name}]; c != nil && !slices.Contains(omitted, c.symbol) {
				e = append(e, c)
			}
		}
	}
	return e, nil
}

// rootName returns the name of d in the root package, or "" if the root package does not export d.
func (p *page) rootName(d *declaration) string {
	if name := p.rootNames[d.symbol]; name != "" {
		return name
	}
	return p.rootNames[p.original(d).symbol]
}
