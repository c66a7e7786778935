package main

import (
	"go/ast"
	"go/doc"
	doccomment "go/doc/comment"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// rootDoc returns the documentation of the root package, and all examples that its test files declare.
func rootDoc(t *testing.T) (*doc.Package, []*doc.Example) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(moduleRoot, "*.go"))
	require.NoError(t, err)
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
		require.NoError(t, err)
		files = append(files, file)
	}
	examples := doc.Examples(files...)
	pkg, err := doc.NewFromFiles(fset, files, module)
	require.NoError(t, err)
	return pkg, examples
}

// docItems returns the doc comments and the examples that the page of pkg shows.
func docItems(pkg *doc.Package) (comments []string, examples []*doc.Example) {
	comments, examples = []string{pkg.Doc}, pkg.Examples
	funcs, consts := pkg.Funcs, pkg.Consts
	for _, typ := range pkg.Types {
		comments, examples = append(comments, typ.Doc), append(examples, typ.Examples...)
		funcs, consts = append(funcs, typ.Funcs...), append(consts, typ.Consts...)
	}
	for _, f := range funcs {
		comments, examples = append(comments, f.Doc), append(examples, f.Examples...)
	}
	for _, c := range consts {
		comments = append(comments, c.Doc)
	}
	return comments, examples
}

// go/doc silently drops an example that is named after a method of an alias, such as ExampleClient_Update.
func TestEveryExampleIsAttached(t *testing.T) {
	pkg, declared := rootDoc(t)
	_, attached := docItems(pkg)
	require.NotEmpty(t, declared)
	for _, e := range declared {
		shown := slices.ContainsFunc(attached, func(a *doc.Example) bool { return a.Name == e.Name })
		assert.True(t, shown, "the page does not show Example%s; begin its suffix with a lower-case letter", e.Name)
	}
}

// newImporter returns an importer for the root package and its dependencies that reads the compiler's export data.
func newImporter(t *testing.T) types.Importer {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", module)
	list.Stderr = t.Output()
	out, err := list.Output()
	require.NoError(t, err)
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(files[path]) }
	return importer.ForCompiler(token.NewFileSet(), "gc", open)
}

// inlineText returns the text of all paragraphs, including those in lists.
func inlineText(blocks []doccomment.Block) (text []doccomment.Text) {
	for _, block := range blocks {
		switch block := block.(type) {
		case *doccomment.Paragraph:
			text = append(text, block.Text...)
		case *doccomment.List:
			for _, item := range block.Items {
				text = append(text, inlineText(item.Content)...)
			}
		}
	}
	return text
}

// go/doc checks links within a package only, and leaves a broken link as plain text in brackets.
func TestEveryLinkResolves(t *testing.T) {
	pkg, _ := rootDoc(t)
	comments, _ := docItems(pkg)
	imp, links := newImporter(t), 0
	for _, text := range inlineText(pkg.Parser().Parse(strings.Join(comments, "\n")).Content) {
		switch text := text.(type) {
		case doccomment.Plain:
			assert.Empty(t, docLink.FindAllString(string(text), -1), "broken links")
		case *doccomment.DocLink:
			links++
			checkLink(t, imp, text)
		}
	}
	require.Greater(t, links, 300)
}

func checkLink(t *testing.T, imp types.Importer, link *doccomment.DocLink) {
	t.Helper()
	if link.ImportPath == "" {
		return
	}
	if link.Name == "" {
		if folder, own := strings.CutPrefix(link.ImportPath, module); own {
			assert.DirExists(t, moduleRoot+folder)
		}
		return
	}
	pkg, err := imp.Import(link.ImportPath)
	require.NoError(t, err)
	target := pkg.Scope().Lookup(link.Name)
	if link.Recv != "" {
		// The page of an alias has no anchors for members.
		target = nil
		if recv, ok := pkg.Scope().Lookup(link.Recv).(*types.TypeName); ok && !recv.IsAlias() {
			target, _, _ = types.LookupFieldOrMethod(recv.Type(), true, pkg, link.Name)
		}
	}
	assert.NotNil(t, target, "broken link to %s: %s %s", link.ImportPath, link.Recv, link.Name)
}

// reachableTypes maps the named types of this module that an API exposes to the first name that exposes them.
type reachableTypes map[*types.Named]string

// add adds the types in t, including those of its exported fields and of its methods' parameters and results.
func (r reachableTypes) add(t types.Type, via string) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		r.addNamed(t, via)
	case *types.Map:
		r.add(t.Key(), via)
		r.add(t.Elem(), via)
	case interface{ Elem() types.Type }: // pointer, slice, array or channel
		r.add(t.Elem(), via)
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			r.add(v.Type(), via)
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				r.add(field.Type(), via+"."+field.Name())
			} else if field.Embedded() {
				r.add(field.Type(), via)
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			if method.Exported() {
				r.add(method.Type(), via+"."+method.Name())
			}
		}
	}
}

func (r reachableTypes) addNamed(t *types.Named, via string) {
	for arg := range t.TypeArgs().Types() {
		r.add(arg, via)
	}
	pkg, name := t.Obj().Pkg(), t.Obj().Name()
	if pkg == nil || !strings.HasPrefix(pkg.Path(), module) || r[t] != "" {
		return
	}
	r[t] = via
	r.add(t.Underlying(), name)
	for method := range t.Methods() {
		s := symbol{pkg.Name(), name + "." + method.Name()}
		if method.Exported() && !slices.Contains(omitted, s) && !slices.Contains(engineMethods, s.name) {
			r.add(method.Type(), s.name)
		}
	}
}

// A caller needs no other import to name a type that the root package's API exposes, or a constant of such a type.
// The methods for query engines are exempt.
func TestReachableTypesAndConstantsAreExported(t *testing.T) {
	imp := newImporter(t)
	root, err := imp.Import(module)
	require.NoError(t, err)
	reachable, exportedTypes, exportedValues := reachableTypes{}, map[types.Type]bool{}, map[string]bool{}
	valueOf := func(c *types.Const) string { return types.Unalias(c.Type()).String() + " " + c.Val().ExactString() }
	for _, name := range root.Scope().Names() {
		obj := root.Scope().Lookup(name)
		if !obj.Exported() {
			continue
		}
		reachable.add(obj.Type(), name)
		switch obj := obj.(type) {
		case *types.TypeName:
			exportedTypes[types.Unalias(obj.Type())] = true
		case *types.Const:
			exportedValues[valueOf(obj)] = true
		}
	}
	require.Greater(t, len(reachable), 80)
	for typ, via := range reachable {
		assert.True(t, exportedTypes[typ] || !typ.Obj().Exported(), "%s exposes %s, which is not in names.go", via, typ)
		pkg, err := imp.Import(typ.Obj().Pkg().Path())
		require.NoError(t, err)
		for _, name := range pkg.Scope().Names() {
			c, ok := pkg.Scope().Lookup(name).(*types.Const)
			if ok && c.Exported() && types.Identical(c.Type(), typ) && !slices.Contains(omitted, symbol{pkg.Name(), name}) {
				assert.True(t, exportedValues[valueOf(c)], "%s.%s is a value of %s, but is not in names.go", pkg.Name(), name, via)
			}
		}
	}
}
