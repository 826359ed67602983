// Package admission decides whether a broker has capacity for a request.
//
// It enforces quotas and disk watermarks before a request enters any queue.
// Every refusal is definite, names the limit and says when to retry.
package admission
