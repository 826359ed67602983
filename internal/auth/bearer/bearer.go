// Package bearer is the client's side of SASL OAUTHBEARER (RFC 7628), for Teralog's
// protocol and for Kafka's.
package bearer

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// MaxTokenBytes lets a login fit the 16 KiB that a broker reads from an unknown client.
const MaxTokenBytes = 16000

// Check returns an error, which never quotes the token, unless it can be sent.
func Check(token string) error {
	if token == "" || len(token) > MaxTokenBytes {
		return fmt.Errorf("a token has 1 to %d bytes, not %d", MaxTokenBytes, len(token))
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
		return fmt.Errorf("the token contains spaces, quotes or characters outside ASCII; give only the access token")
	}
	return nil
}

// Message returns the client's only message for a token that Check accepts.
func Message(token string) string { return "n,,\x01auth=Bearer " + token + "\x01\x01" }

const (
	minPause         = 100 * time.Millisecond
	maxSessionMillis = 1 << 40 // keeps a Duration from overflowing
)

// Renew keeps a session alive that has sessionMillis left. It calls login, which returns
// the new remainder, whenever half of the remainder has passed; so it tries more often
// while there is no newer token. It returns when ctx or the session ends.
func Renew(ctx context.Context, sessionMillis int64, login func(context.Context) (int64, error)) {
	after := func(millis int64) time.Time {
		return time.Now().Add(time.Duration(min(millis, maxSessionMillis)) * time.Millisecond)
	}
	end := after(sessionMillis)
	for task.Sleep(ctx, max(time.Until(end)/2, minPause)) && time.Now().Before(end) {
		attempt, cancel := context.WithDeadline(ctx, end)
		if millis, err := login(attempt); err == nil {
			end = after(millis)
		}
		cancel()
	}
}
