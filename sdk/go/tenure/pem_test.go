package tenure

import (
	"strings"
	"testing"
)

func TestEveryCertificateOfAPEMFileIsUsedOrReported(t *testing.T) {
	const valid = "-----BEGIN CERTIFICATE-----\nMAEB\n-----END CERTIFICATE-----"
	commented := "\n# " + strings.ReplaceAll(valid, "\n", "\n# ") + "\n"
	for _, separator := range []string{"", "\r\n\uFEFF", "\n  ", commented} {
		text, err := normalizePEM([]byte(valid + separator + valid))
		if err != nil || string(text) != valid+"\n"+valid+"\n" {
			t.Errorf("with the separator %q: %q, %v", separator, text, err)
		}
	}
	for from, to := range map[string]string{"MAEB": "MA!B", "EB": "E=", "-----BEGIN": "----BEGIN", "-----END": ""} {
		if _, err := normalizePEM([]byte(strings.Replace(valid, from, to, 1) + "\n" + valid)); err == nil {
			t.Errorf("a certificate with %q for %q was skipped", to, from)
		}
	}
	if _, err := normalizePEM([]byte(valid + strings.ReplaceAll(valid, "CERTIFICATE", "TRUSTED CERTIFICATE"))); err == nil {
		t.Error("a certificate with trust settings was skipped")
	}
	if _, err := certificatePool([]byte(valid)); err == nil || !strings.Contains(err.Error(), "malformed") {
		t.Errorf("a block that is no certificate was skipped: %v", err)
	}
	if _, err := normalizePEM([]byte(valid + strings.ReplaceAll(valid, "CERTIFICATE", "CERTIFICATE REQUEST"))); err != nil {
		t.Errorf("another kind of block was not ignored: %v", err)
	}
}
