package simtest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// unportable matches the characters that Windows or a Go module's archive rejects in a file's name, and $, % and !,
// which shells expand between double quotes.
var unportable = regexp.MustCompile(`[^\pL0-9#&()+,\-.=@\[\]^_{}~]`)

// reserved matches the names of Windows' devices and of Git's directory, and those that are empty or end with a dot.
var reserved = regexp.MustCompile(`(?i)^(con|prn|aux|nul|com[0-9]|lpt[0-9])(\.|$)|^(\.git|git~1)$|\.$|^$`)

// ambiguous matches the names whose directory or file could be taken for a transcript of another test.
var ambiguous = regexp.MustCompile(`(?i)(\.log|~[0-9a-f]{8})$`)

// maxNameLength is the most bytes of a name. It leaves room for two hashes and an extension in a file's 255 bytes.
const maxNameLength = 200

// portableName returns the name that one level of a test's name has in dir. It adds a hash if some system would reject
// the name, if it is ambiguous, or if dir has a name that differs only in case, which would be the same file on macOS
// and Windows.
func portableName(dir, name string) string {
	hashed := hashedName(name)
	rejected := unportable.MatchString(name) || reserved.MatchString(name) || len(name) > maxNameLength
	if rejected || ambiguous.MatchString(name) {
		return hashed
	}
	entries, _ := os.ReadDir(dir) // reading or writing the transcripts reports an error
	var taken []string
	for _, entry := range entries {
		taken = append(taken, transcriptSuffix.ReplaceAllString(entry.Name(), ""))
	}
	clashes := slices.ContainsFunc(taken, func(other string) bool { return strings.EqualFold(other, name) })
	if slices.Contains(taken, hashed) || clashes && !slices.Contains(taken, name) {
		return hashed
	}
	return name
}

// hashedName returns a portable name that resembles the given one, and ends with its hash.
func hashedName(name string) string {
	plain := strings.ReplaceAll(unportable.ReplaceAllString(name, "_"), ".", "_")
	plain = strings.ToValidUTF8(plain[:min(len(plain), maxNameLength/2)], "")
	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s-%x", cmp.Or(plain, "_"), hash[:4])
}

// hasDirectory reports whether a relative path leads from root to a directory, in exactly this case. It only lists
// directories that exist, so the system cannot reject a name.
func hasDirectory(root, path string) bool {
	for name := range strings.SplitSeq(path, string(filepath.Separator)) {
		entries, _ := os.ReadDir(root) // a directory that cannot be read has no entries
		found := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name && !e.Type().IsRegular() })
		if !found && name != "." && name != ".." {
			return false
		}
		root = filepath.Join(root, name)
	}
	return true
}
