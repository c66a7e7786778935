package view

import (
	"bufio"
	"crypto/sha256"
	_ "embed" // for the parts of the page
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// The parts of the page.
var (
	//go:embed page.html
	pageBody string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// Picture is a run that can be drawn.
type Picture struct {
	// Title names the run. Caption says where it comes from, such as its seed.
	Title   string `json:"title"`
	Caption string `json:"caption,omitempty"`
	// Stores is the number of stores that get a lane even if no event concerns them.
	Stores int `json:"stores,omitempty"`
	// Untimed is set if the run has an order but no time, as in the model checker. The picture then has no time axis.
	Untimed bool `json:"untimed,omitempty"`
	// Dropped is the number of earlier events that Events lacks.
	Dropped uint64  `json:"dropped,omitempty"`
	Events  []Event `json:"events"`
}

// WriteHTML writes the picture as a complete HTML page. The page has its own content security policy, which lets it run
// its inline script and style and load nothing.
func (p *Picture) WriteHTML(w io.Writer) error {
	var txns Transactions
	for _, e := range p.Events {
		txns.Record(e)
	}
	// The browser hashes the script after it has normalized line breaks, which a checkout may have changed.
	script := strings.ReplaceAll(pageScript, "\r\n", "\n")
	hash := sha256.Sum256([]byte(script))
	b := bufio.NewWriter(w)
	fmt.Fprintf(b, `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy"
  content="default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-%s'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%s</title>
<style>%s</style>
%s<script type="application/json" id="run">`,
		base64.StdEncoding.EncodeToString(hash[:]), html.EscapeString(p.Title), pageStyle, pageBody)
	// The encoder escapes "<", so no text can end the element.
	if err := json.NewEncoder(b).Encode(struct {
		*Picture
		Transactions []Transaction     `json:"transactions"`
		Tuples       map[string]string `json:"tuples,omitempty"`
	}{p, txns.List(), tuplesOf(p.Events)}); err != nil {
		return err
	}
	fmt.Fprintf(b, "</script>\n<script>%s</script>\n</html>\n", script)
	return b.Flush()
}

// WriteFile writes the picture to a file, and creates its directory if necessary.
func (p *Picture) WriteFile(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(p.WriteHTML(file), file.Close())
}

// WriteTemp writes the picture to a new file in [os.TempDir], and returns its path. The file's name contains the title.
// Only its owner can read the file, and the caller need not remove it.
func (p *Picture) WriteTemp() (path string, err error) {
	const maxName = 80
	name := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '-'
	}, p.Title)
	file, err := os.CreateTemp("", "tikvx-"+name[:min(len(name), maxName)]+"-*.html")
	if err != nil {
		return "", err
	}
	if err := errors.Join(p.WriteHTML(file), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}
