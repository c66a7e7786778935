package main

import (
	"bytes"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"
)

// origin is a package that names of the root package come from.
type origin struct {
	fset *token.FileSet
	doc  *doc.Package
	// consts are the comments of single constants and variables.
	consts map[string]string
}

func readOrigin(root, folder string) (*origin, error) {
	paths, err := filepath.Glob(filepath.Join(root, folder, "*.go"))
	if err != nil {
		return nil, err
	}
	o := &origin{fset: token.NewFileSet(), consts: map[string]string{}}
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(o.fset, path, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		o.noteConsts(f)
	}
	o.doc, err = doc.NewFromFiles(o.fset, files, "github.com/tikvx/tikvx/"+folder)
	return o, err
}

func (o *origin) noteConsts(f *ast.File) {
	for _, decl := range f.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST {
			continue
		}
		for _, spec := range d.Specs {
			s := spec.(*ast.ValueSpec)
			text := s.Doc.Text()
			if !d.Lparen.IsValid() {
				text = d.Doc.Text()
			}
			for _, name := range s.Names {
				o.consts[name.Name] = text
			}
		}
	}
}

// describe returns the whole comment of a name of the root package.
func (p *page) describe(pkg, name string) string {
	o := p.origins[pkg]
	if text, ok := o.consts[name]; ok { // links in declarations are shown as they are written
		return p.adapt(pkg, link.ReplaceAllString(text, "$1"))
	}
	for _, f := range o.doc.Funcs {
		if f.Name == name {
			return p.adapt(pkg, f.Doc)
		}
	}
	for _, t := range o.doc.Types {
		for _, f := range t.Funcs {
			if f.Name == name {
				return p.adapt(pkg, f.Doc)
			}
		}
		if t.Name == name {
			return p.adapt(pkg, t.Doc) + p.parts(pkg, t)
		}
	}
	return ""
}

// parts lists the fields of a type, or the methods of an interface, as they are declared, and then its methods.
func (p *page) parts(pkg string, t *doc.Type) string {
	var b strings.Builder
	spec := t.Decl.Specs[0].(*ast.TypeSpec)
	if from, ok := spec.Type.(*ast.SelectorExpr); ok { // an alias itself
		inner := from.X.(*ast.Ident).Name
		for _, other := range p.origins[inner].doc.Types {
			if other.Name == from.Sel.Name {
				return p.parts(inner, other)
			}
		}
	}
	if declared := p.declaration(pkg, spec); declared != "" {
		b.WriteString("\n" + declared)
	}
	first := true
	for _, m := range t.Methods {
		// What every Go type of its kind has needs no line.
		if strings.Contains(m.Doc, " implements ") {
			continue
		}
		if first {
			b.WriteString("\nMethods:\n\n")
			first = false
		}
		says := strings.TrimPrefix(strings.TrimSuffix(p.origins[pkg].doc.Synopsis(m.Doc), "."), m.Name+" ")
		b.WriteString(wrap("["+pkg+"."+t.Name+"."+m.Name+"] "+says+".", "  - ", "    ") + "\n")
	}
	return b.String()
}

// declaration returns the exported fields or methods of a type as indented code, empty if it has none.
func (p *page) declaration(pkg string, spec *ast.TypeSpec) string {
	var fields *ast.FieldList
	switch t := spec.Type.(type) {
	case *ast.StructType:
		fields = t.Fields
	case *ast.InterfaceType:
		fields = t.Methods
	default:
		return ""
	}
	exported := 0
	for _, f := range fields.List {
		if len(f.Names) > 0 && f.Names[0].IsExported() {
			exported++
		}
	}
	if exported == 0 {
		return ""
	}
	var b bytes.Buffer
	if err := format.Node(&b, p.origins[pkg].fset, spec.Type); err != nil {
		return ""
	}
	code := link.ReplaceAllString(b.String(), "$1")
	code = regexp.MustCompile(`\n\s*// (contains filtered|Has unexported).*`).ReplaceAllString(code, "")
	var out strings.Builder
	for line := range strings.Lines("type " + spec.Name.Name + " " + code) {
		out.WriteString("\t" + line)
	}
	return strings.TrimRight(out.String(), "\n") + "\n"
}

// link is a link in a comment to something in this module.
var link = regexp.MustCompile(`\[(\*?[A-Za-z]\w*(?:\.[A-Za-z]\w*){0,2})\]`)

// width is that of lines in comments.
const width = 88

// adapt makes the comment of a name in pkg one of the root package: its links lead to the same things.
func (p *page) adapt(pkg, text string) string {
	text = link.ReplaceAllStringFunc(text, func(whole string) string {
		path := strings.Split(strings.Trim(whole, "[]*"), ".")
		star := ""
		if whole[1] == '*' {
			star = "*"
		}
		from := pkg
		if p.origins[path[0]] != nil {
			from, path = path[0], path[1:]
		}
		if from == "app" && len(path) == 1 && path[0] == "New" {
			path[0] = "Open" // it makes the clients of this package
		}
		switch {
		case len(path) == 0 || !ast.IsExported(path[0]): // another package, or no link at all
			return whole
		case len(path) == 1 && p.names[path[0]]:
			return "[" + star + path[0] + "]"
		}
		return "[" + star + from + "." + strings.Join(path, ".") + "]"
	})
	var out []string
	for block := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		if strings.HasPrefix(block, "\t") || strings.HasPrefix(block, " ") || strings.HasPrefix(block, "#") {
			out = append(out, block)
		} else {
			out = append(out, wrap(block, "", ""))
		}
	}
	return strings.Join(out, "\n\n") + "\n"
}

// wrap breaks a paragraph into lines, the first of which begins with first, the others with next.
func wrap(paragraph, first, next string) string {
	var b strings.Builder
	line := first
	for i, word := range strings.Fields(paragraph) {
		switch {
		case i == 0:
			line += word
		case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width:
			b.WriteString(line + "\n")
			line = next + word
		default:
			line += " " + word
		}
	}
	return b.String() + line
}
