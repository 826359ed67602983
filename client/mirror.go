package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// CreateMirror makes this client's cluster copy topics from another one. It fails,
// and creates nothing, if the source does not answer or a topic cannot be mirrored.
func (c *Client) CreateMirror(ctx context.Context, spec wire.MirrorSpec) error {
	return c.alterMirror(ctx, wire.MirrorCreate, spec)
}

// UpdateMirror replaces a mirror's spec. Its credentials change only with setAccess.
func (c *Client) UpdateMirror(ctx context.Context, spec wire.MirrorSpec, setAccess bool) error {
	if setAccess {
		return c.alterMirror(ctx, wire.MirrorSetAccess, spec)
	}
	return c.alterMirror(ctx, wire.MirrorUpdate, spec)
}

// PauseMirror stops copying until ResumeMirror.
func (c *Client) PauseMirror(ctx context.Context, name string) error {
	return c.alterMirror(ctx, wire.MirrorPause, wire.MirrorSpec{Name: name})
}

// ResumeMirror continues a paused or failed mirror, or cancels a planned promotion
// that is still draining.
func (c *Client) ResumeMirror(ctx context.Context, name string) error {
	return c.alterMirror(ctx, wire.MirrorResume, wire.MirrorSpec{Name: name})
}

// PromoteMirror makes the mirror's topics writable and returns where each partition ends.
// Without force it first seals the source's topics and copies the rest. A Kafka source
// cannot be sealed, so the call fails if that is still being written. With force it does
// not need the source, and lands on the status's Cut. If ctx ends first, the
// promotion continues in the cluster.
func (c *Client) PromoteMirror(ctx context.Context, name string, force bool) (*wire.MirrorStatus, error) {
	if force {
		return c.promoteMirror(ctx, name, wire.MirrorForcePromote)
	}
	return c.promoteMirror(ctx, name, wire.MirrorPromote)
}

func (c *Client) promoteMirror(ctx context.Context, name string, action wire.MirrorAction) (*wire.MirrorStatus, error) {
	if err := c.alterMirror(ctx, action, wire.MirrorSpec{Name: name}); err != nil {
		return nil, err
	}
	status, err := c.awaitMirror(ctx, name, func(s wire.MirrorState) bool { return s != wire.MirrorDraining && s != wire.MirrorPromoting })
	if err == nil && status.State != wire.MirrorPromoted {
		return nil, fmt.Errorf("mirror %s: %s; it is %v", name, cmp.Or(status.Error, "the promotion was cancelled"), status.State)
	}
	return status, err
}

// DeleteMirror removes a mirror. Its topics stay, and become writable as by
// Mirrors.PromoteWithoutCut.
func (c *Client) DeleteMirror(ctx context.Context, name string) error {
	if err := c.alterMirror(ctx, wire.MirrorDelete, wire.MirrorSpec{Name: name}); err != nil {
		return err
	}
	if _, err := c.awaitMirror(ctx, name, func(s wire.MirrorState) bool { return s != wire.MirrorDeleting }); !errors.Is(err, wire.CodeUnknownMirror) {
		return err
	}
	return nil
}

// ListMirrors describes all mirrors.
func (c *Client) ListMirrors(ctx context.Context) ([]wire.MirrorStatus, error) {
	var resp wire.DescribeMirrorsResponse
	if err := c.administer(ctx, &wire.DescribeMirrorsRequest{}, &resp); err != nil {
		return nil, fmt.Errorf("list mirrors: %w", err)
	}
	return resp.Mirrors, nil
}

// DescribeMirror describes one mirror. The error of an unknown one wraps
// wire.CodeUnknownMirror.
func (c *Client) DescribeMirror(ctx context.Context, name string) (*wire.MirrorStatus, error) {
	var resp wire.DescribeMirrorsResponse
	err := c.administer(ctx, &wire.DescribeMirrorsRequest{Name: name}, &resp)
	if err == nil && (name == "" || len(resp.Mirrors) != 1) {
		err = wire.CodeUnknownMirror
	}
	if err != nil {
		return nil, fmt.Errorf("mirror %.60q: %w", name, err)
	}
	return &resp.Mirrors[0], nil
}

func (c *Client) alterMirror(ctx context.Context, action wire.MirrorAction, spec wire.MirrorSpec) error {
	if err := sendChange(ctx, c.administer, &wire.AlterMirrorRequest{Request: newRequest(), Action: action, Spec: spec}, new(wire.AlterMirrorResponse)); err != nil {
		return fmt.Errorf("mirror %.60q: %w", spec.Name, err)
	}
	return nil
}

// awaitMirror polls until the state is reached, or a partition can never reach it.
func (c *Client) awaitMirror(ctx context.Context, name string, reached func(wire.MirrorState) bool) (*wire.MirrorStatus, error) {
	for {
		status, err := c.DescribeMirror(ctx, name)
		if err != nil || reached(status.State) {
			return status, err
		}
		for _, p := range status.Partitions {
			if p.Fatal && !status.Spec.FromKafka() { // that promotion cancels itself
				return nil, fmt.Errorf("mirror %s cannot drain; resume it to unseal the source: %s/%d: %s", name, p.Topic, p.ID.Partition, p.Error)
			}
		}
		if !task.Sleep(ctx, 100*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}
