package console

import (
	"net/http"
	"net/url"
	"strings"
)

// profileRoute serves a handler of net/http/pprof, which the program must import. Importing
// it here would publish the profiles of every program that embeds a broker on its default mux.
func profileRoute(path string) Route {
	return handlerRoute(path, func(w http.ResponseWriter, r *http.Request) {
		h, pattern := http.DefaultServeMux.Handler(&http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}})
		if !strings.HasSuffix(pattern, path) {
			http.Error(w, "this program does not import net/http/pprof", http.StatusNotImplemented)
			return
		}
		h.ServeHTTP(w, r)
	})
}
