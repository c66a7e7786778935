package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/format"
	"go/types"
	"regexp"
	"strings"
	"unicode/utf8"
)

// typeDoc returns the doc comment of a type: the original text, the declaration, and the methods.
func (p *page) typeDoc(d *declaration) (string, error) {
	original := p.original(d)
	doc := cmp.Or(p.prose(d.pkg, d.doc), p.prose(original.pkg, original.doc))
	if p.rootName(original) != d.name {
		return doc + "\nIt is another name for [" + p.rootName(original) + "].\n", nil
	}
	shown := *original
	if strings.HasPrefix(folders[original.pkg], "core/") { // users know such a type only by its alias
		shown.symbol = d.symbol
	}
	code, err := p.typeDecl(&shown)
	if err != nil {
		return "", err
	}
	if code != "" {
		// An indented block directly after a list or after code would become part of that block.
		doc += "\n" + p.link(shown.symbol) + " is declared as:\n\n" + indent(code)
	}
	for _, group := range groupsOf(d.name) {
		if group.title == "" {
			doc += "\nMethods:\n"
		} else {
			doc += "\n# " + d.name + " methods: " + group.title + "\n"
		}
		for name := range strings.FieldsSeq(group.names) {
			method := p.decls[symbol{original.pkg, original.name + "." + name}]
			if method == nil {
				return "", fmt.Errorf("names.go lists the method %s.%s, which is not declared", d.name, name)
			}
			doc += "\n" + p.methodSummary(method)
		}
	}
	return doc, nil
}

// filteredNote matches what a declaration shows only to maintainers: go/format's note, and the tags of fingerprints.
var filteredNote = regexp.MustCompile("\\s*// contains filtered or unexported .*| +`fp:.*`")

// typeDecl returns the exported part of a type's declaration. It returns "" for a struct or interface that has only
// unexported members.
func (p *page) typeDecl(d *declaration) (string, error) {
	spec := d.node.(*ast.TypeSpec)
	switch t := spec.Type.(type) {
	case *ast.StructType:
		if len(t.Fields.List) == 0 {
			return "", nil
		}
	case *ast.InterfaceType:
		if len(t.Methods.List) == 0 {
			return "", nil
		}
	}
	var b strings.Builder
	if err := format.Node(&b, p.fset, spec.Type); err != nil {
		return "", err
	}
	code := p.unqualify(removeLinks(filteredNote.ReplaceAllString(b.String(), "")))
	aligned, err := format.Source([]byte("type " + d.name + " " + wrapFieldComments(code) + "\n"))
	return string(aligned), err
}

var fieldComment = regexp.MustCompile(`(?m)(^\t// \S.*\n)+`)

// wrapFieldComments wraps the comments of fields, so that a declaration fits the page without scrolling.
func wrapFieldComments(code string) string {
	return fieldComment.ReplaceAllStringFunc(code, func(lines string) string {
		return comment(wrap(strings.ReplaceAll(lines, "\t// ", "")))
	})
}

var sentenceEnd = regexp.MustCompile(`\.\s|\n\n`)

// methodSummary returns a method's signature and the first sentence of its comment. The sentence begins with a link
// to the full text.
func (p *page) methodSummary(d *declaration) string {
	method := d.node.(*ast.FuncDecl)
	receiver := types.ExprString(method.Recv.List[0].Type)
	name := method.Name.Name + typeParams(method.Type)
	signature := fmt.Sprintf("func (%s) %s%s\n", receiver, name, p.qualify(d.pkg, p.signature(method.Type)))
	sentence := strings.TrimPrefix(sentenceEnd.Split(d.doc, 2)[0], method.Name.Name)
	return indent(signature) + "\n" + wrap(p.link(d.symbol)+p.rewriteLinks(d.pkg, strings.TrimRight(sentence, ":\n"))+".")
}

// typeParams returns the type parameters of a generic method in brackets, or "" for another method.
func typeParams(typ *ast.FuncType) string {
	if typ.TypeParams == nil {
		return ""
	}
	list := types.ExprString(&ast.FuncType{Params: typ.TypeParams})
	return "[" + list[len("func("):len(list)-1] + "]"
}

// prose converts a doc comment of pkg into a doc comment of the root package.
func (p *page) prose(pkg, text string) string {
	if text == "" {
		return ""
	}
	var blocks []string
	for block := range strings.SplitSeq(strings.TrimRight(p.rewriteLinks(pkg, text), "\n"), "\n\n") {
		if preformatted.MatchString(block) {
			blocks = append(blocks, block+"\n")
		} else {
			blocks = append(blocks, wrap(block))
		}
	}
	return strings.Join(blocks, "\n")
}

var (
	// preformatted matches a block with a heading, a list or code, whose line breaks must be kept.
	preformatted = regexp.MustCompile(`(?m)^[\t ]|\A# `)
	// docLink matches a doc link, but not an index or type argument. The groups are the star and the target.
	docLink = regexp.MustCompile(`\B\[(\*?)((?:[a-z]\w*\.)?[A-Z]\w*(?:\.[A-Z]\w*)?)\]\B`)
)

func removeLinks(text string) string { return docLink.ReplaceAllString(text, "$1$2") }

// rewriteLinks makes the doc links in a comment of pkg valid in the root package. A link leads to the root package's
// name if there is one, and otherwise to the original.
func (p *page) rewriteLinks(pkg, text string) string {
	return docLink.ReplaceAllStringFunc(text, func(link string) string {
		match := docLink.FindStringSubmatch(link)
		star, target := match[1], symbol{pkg, match[2]}
		if !ast.IsExported(target.name) {
			target.pkg, target.name, _ = strings.Cut(target.name, ".")
		}
		name, member, isMember := strings.Cut(target.name, ".")
		switch d := p.decls[symbol{target.pkg, name}]; {
		case d == nil:
		case isMember:
			target = p.original(d).symbol
			target.name += "." + member
		case p.rootName(d) != "":
			return "[" + star + p.rootName(d) + "]"
		}
		return "[" + star + p.link(target)[1:]
	})
}

// link returns a doc link to s. A package of this module that the root package does not import needs its full path.
func (p *page) link(s symbol) string {
	if path := p.imports[s.pkg]; strings.HasPrefix(path, module) && s.pkg != "app" && s.pkg != "ports" {
		s.pkg = path
	}
	return "[" + s.String() + "]"
}

// width is the maximum length of a wrapped line, without the comment marker.
const width = 88

// wrap breaks a paragraph into lines.
func wrap(paragraph string) string {
	var text, line string
	for word := range strings.FieldsSeq(paragraph) {
		switch {
		case line == "":
			line = word
		case utf8.RuneCountInString(line+" "+word) > width:
			text, line = text+line+"\n", word
		default:
			line += " " + word
		}
	}
	return text + line + "\n"
}

// indent turns lines of code into a code block of a doc comment.
func indent(code string) string {
	var b strings.Builder
	for line := range strings.Lines(code) {
		if line != "\n" {
			b.WriteString("\t")
		}
		b.WriteString(line)
	}
	return b.String()
}

// comment puts a comment marker before each line.
func comment(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if line != "\n" && line[0] != '\t' {
			line = " " + line
		}
		b.WriteString("//" + line)
	}
	return b.String()
}
