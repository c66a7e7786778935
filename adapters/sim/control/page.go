package control

import (
	_ "embed" // for the parts of the page
	"io"
	"net/http"
)

// The parts of the page.
var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// file returns a handler for a part of the page. The policy lets the page load only its own parts and the API.
func file(mediaType, content string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", mediaType+"; charset=utf-8")
		w.Header().Set("Content-Security-Policy",
			"default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; form-action 'none'")
		_, _ = io.WriteString(w, content) // fails only if the client has disconnected
	})
}
