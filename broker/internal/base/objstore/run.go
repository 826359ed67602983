package objstore

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

const maxAttempts = 5

// do sends r, and retries temporary failures with exponential back-off and jitter.
func (s *s3Store) do(ctx context.Context, r *request) error {
	for attempt, pause := 1, s.backoff; ; attempt, pause = attempt+1, 2*pause {
		retry, err := s.attempt(ctx, r)
		if err == nil {
			return nil
		}
		if retry && attempt < maxAttempts && task.Sleep(ctx, pause/2+rand.N(pause/2)) {
			continue
		}
		return fmt.Errorf("%s s3://%s/%s%s: %w", r.method, s.bucket, s.prefix, r.key, err)
	}
}

// pace returns a send that first waits for its turn.
func (w *window) pace(ctx context.Context, send func() (*http.Response, error)) func() (*http.Response, error) {
	return func() (*http.Response, error) {
		turn := w.enter()
		defer w.leave(turn)
		select {
		case <-turn:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		began := time.Now()
		resp, err := send()
		if err == nil {
			w.observe(began, time.Now(), resp.StatusCode)
		} else if ctx.Err() == nil {
			w.observe(began, time.Now(), 0)
		}
		return resp, err
	}
}

// putParts uploads body and the rest of r, several parts at a time.
func (s *s3Store) putParts(ctx context.Context, upload *multipartUpload, body []byte, r io.Reader) (parts []*uploadedPart, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	slots := make(chan struct{}, partsInFlight)
	for len(body) > 0 && ctx.Err() == nil {
		if len(parts) == maxParts {
			fail(fmt.Errorf("%s needs more than %d parts", upload.key, maxParts))
			break
		}
		part, data := &uploadedPart{PartNumber: len(parts) + 1}, body
		parts = append(parts, part)
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if err := s.putPart(ctx, upload, part, data); err != nil {
				fail(err)
				return
			}
			releasePart(r, data)
		})
		if body, err = s.readPart(r); err != nil {
			fail(err)
		}
	}
	running.Wait()
	return parts, context.Cause(ctx)
}
