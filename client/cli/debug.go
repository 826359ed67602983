package cli

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Debug is the command `teralog debug`.
func Debug(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "debug", []subcommand{{"bundle", "collect the cluster's state for a bug report", debugBundle}}, args, in, out, notes)
}

// A bundle holds only what these commands and pages show, which includes no
// records or credentials.
var (
	bundleCommands = []struct {
		line string
		run  func(context.Context, []string, io.Reader, io.Writer, io.Writer) error
	}{
		{"ping", Ping}, {"cluster health", Cluster}, {"cluster moves", Cluster}, {"node ls", Node}, {"topic ls", Topic},
		{"partition ls", Partition}, {"group ls", Group}, {"txn ls", Txn}, {"mirror ls", Mirror}, {"quota ls", Quota}, {"events", Events},
	}
	bundlePages = []string{"metrics", "config", "recovery", "readyz", "leaks"}
)

const maxPageBytes = 64 << 20

// A bundlePart is one file of a bundle. It may have content although collect fails.
type bundlePart struct {
	name    string
	collect func(context.Context, io.Writer) error
	content bytes.Buffer
}

func debugBundle(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog debug bundle [FILE] [flags]

Writes a zip archive with the state and events of the cluster. It contains names and
addresses, but no records, passwords or keys. Whatever cannot be read is listed
in its errors.txt, so it also works during an outage.

With logins it needs describe on the cluster and on all topics, groups and
transactional ids. --http also needs describe-configs on the cluster.

  teralog debug bundle --http a.example:7480,b.example:7480
`, out)
	consoles := f.String("http", "", "also collect metrics, settings and leaked goroutines from these HTTP addresses or URLs, separated by commas")
	return f.runLocal(ctx, args, 0, 1, func(args []string) error {
		parts, err := f.bundleParts(strings.Fields(strings.ReplaceAll(*consoles, ",", " ")))
		if err != nil {
			return err
		}
		name := cmp.Or(strings.Join(args, ""), time.Now().UTC().Format("teralog-debug-20060102-150405.zip"))
		file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, f.requestTimeout)
		defer cancel()
		problems, err := writeBundle(limited, file, parts)
		if err := cmp.Or(err, file.Close(), ctx.Err()); err != nil {
			return errors.Join(err, os.Remove(name))
		}
		return f.report(map[string]any{"file": name, "parts": len(parts), "errors": problems}, "wrote %s: %d parts, %d with errors", name, len(parts), problems)
	})
}

func (f *flags) bundleParts(consoles []string) ([]*bundlePart, error) {
	o, err := f.clientOptions()
	if err != nil {
		return nil, err
	}
	var shared []string
	f.Visit(func(given *flag.Flag) {
		if given.Name != "http" {
			shared = append(shared, "--"+given.Name+"="+given.Value.String())
		}
	})
	parts := []*bundlePart{{name: "version.txt", collect: func(ctx context.Context, w io.Writer) error { return Version(ctx, nil, nil, w, io.Discard) }}}
	for _, c := range bundleCommands {
		words := strings.Fields(c.line)
		parts = append(parts, &bundlePart{name: strings.Join(words, "-") + ".json", collect: func(ctx context.Context, w io.Writer) error {
			err := c.run(ctx, append(append(words[1:], shared...), "-o=json"), nil, w, io.Discard)
			if err != nil && err.Error() == "" { // only an exit status
				return errors.New("it reports a problem; see the file")
			}
			return err
		}})
	}
	if o.Credentials != nil {
		parts = append(parts, &bundlePart{name: "rights.txt", collect: func(ctx context.Context, w io.Writer) error { return checkListingRights(ctx, o, w) }})
	}
	for _, addr := range consoles {
		if !strings.Contains(addr, "://") {
			addr = map[bool]string{false: "http://", true: "https://"}[o.TLS != nil] + addr
		}
		base, err := url.Parse(addr)
		if err != nil || base.Host == "" || base.User != nil {
			return nil, usageError("--http takes host:port or a URL without a login")
		}
		for _, page := range bundlePages {
			parts = append(parts, &bundlePart{name: strings.ReplaceAll(base.Host, ":", "_") + "/" + page, collect: func(ctx context.Context, w io.Writer) error {
				return getPage(ctx, o, base.JoinPath(page), w)
			}})
		}
	}
	return parts, nil
}

// checkListingRights returns an error if the user's listings may be incomplete. Brokers
// omit what a user may not describe, so such a bundle would pass for an idle cluster's.
func checkListingRights(ctx context.Context, o client.Options, w io.Writer) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := reach(ctx, o); err != nil {
		return err
	}
	const anyName = "0-any-name" // stands for *, which a check does not take
	var missing []string
	for _, t := range []wire.ResourceType{wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID} {
		r, err := c.CheckACL(ctx, wire.CheckACLRequest{Principal: o.Credentials.User, Type: t, Name: anyName, Op: wire.OpDescribe})
		if err != nil || !r.Enforced {
			return err
		}
		fmt.Fprintf(w, "describe on every %v: %s\n", t, r.Reason)
		if !r.Allowed {
			missing = append(missing, t.String())
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("listings may be incomplete: no rule for all hosts lets %q describe every %s", cmp.Or(o.Credentials.User, "the token"), strings.Join(missing, ", "))
	}
	return nil
}

func getPage(ctx context.Context, o client.Options, page *url.URL, w io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, page.String(), nil)
	if err != nil {
		return err
	}
	if o.Credentials != nil && page.Scheme == "https" { // the password travels as it is
		req.SetBasicAuth(o.Credentials.User, o.Credentials.Password)
		if o.Credentials.Tokens != nil {
			token, err := o.Credentials.Tokens.Token(ctx)
			if err != nil {
				return err
			}
			req.Header.Set("Authorization", "Bearer "+token)
		}
	}
	resp, err := (&http.Transport{TLSClientConfig: o.TLS, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err = io.Copy(w, http.MaxBytesReader(nil, resp.Body, maxPageBytes)); err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return err
}

// writeBundle collects the parts at once, so that an outage costs one time-out.
func writeBundle(ctx context.Context, w io.Writer, parts []*bundlePart) (problems int, _ error) {
	errs := task.Parallel(len(parts), func(i int) error { return parts[i].collect(ctx, &parts[i].content) })
	archive, failures := zip.NewWriter(w), &bundlePart{name: "errors.txt"}
	for i, p := range append(parts, failures) {
		if p != failures && errs[i] != nil {
			problems++
			fmt.Fprintf(&failures.content, "%s: %v\n", p.name, errs[i])
		}
		entry, err := archive.CreateHeader(&zip.FileHeader{Name: p.name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = p.content.WriteTo(entry)
		}
		if err != nil {
			return problems, err
		}
	}
	return problems, archive.Close()
}
