// Package action serves the released requests that carry one of several JSON bodies.
package action
