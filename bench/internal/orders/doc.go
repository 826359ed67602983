// Package orders is the load of the tutorial's order service: durable events, a strict queue, and
// for each order a time-out that is set and cancelled. It fails if an event is lost or out of order.
package orders
