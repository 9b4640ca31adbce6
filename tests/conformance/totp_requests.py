"""What `compare` asks two totp engines: every option of a key with every kind of value, codes and their checks."""
import re

KEY = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
MADE = {"generate": True, "issuer": "Shop Co", "account_name": "ann@example.com"}
OPTIONS = ["generate", "exported", "key_size", "qr_size", "issuer", "account_name", "key", "url", "period", "algorithm", "digits", "skew"]
LINKS = ["otpauth://totp/V:a@x?secret=%s&issuer=V", "otpauth://totp/V:a%%40x?secret=%s", "otpauth://totp/a?secret=%s&period=60&digits=8&algorithm=SHA512",
         "otpauth://totp/V%%20W:a%%20b?secret=%s&issuer=A+B", "otpauth://totp/Old:a?secret=%s&issuer=New", "otpauth://totp/a?secret=%s&digits=7",
         "otpauth://totp/a?secret=%s&period=x", "otpauth://totp/a?secret=%s&period=0", "otpauth://totp/a?secret=%s&algorithm=MD5", "otpauth://totp/a?x=%s"]


def form(data):
    """an answer without the random key in it"""
    if data and "url" in data:
        data = {**data, "url": re.sub(r"secret=\w+", lambda m: f"secret=<{len(m[0])}>", data["url"])}
    if data and "barcode" in data:
        data = {**data, "barcode": data["barcode"][:11]}
    return data


def all_of(server, values):
    """everything"""
    def ask(verb, path, body=None):
        status, answer = server.ask(verb, "t/" + path, body)
        # Some mistakes of a client are a 500 with the one, and a 400 with the other.
        return 400 if status == 500 else status, form((answer or {}).get("data"))

    server.ask("POST", "sys/mounts/t", {"type": "totp"})
    yield "nothing", [ask("LIST", "keys"), ask("GET", "keys/k"), ask("GET", "code/k"), ask("POST", "code/k", {"code": "000000"}), ask("DELETE", "keys/k")]
    yield "made", [ask("POST", "keys/k", MADE), ask("GET", "keys/k"), ask("LIST", "keys")]
    for base, name in ((MADE, "made"), ({"key": KEY}, "taken")):
        for option in OPTIONS:
            for value in values + ['"SHA256"', '"sha1"', "6", "7", "8", "200", f'"{KEY}"', f'"{KEY.lower()}"', '"GEZDGNBVGY"']:
                # `restrictions` checks Tenure's limits on sizes.
                if option.endswith("_size") and value == "99999999999":
                    continue
                server.ask("DELETE", "t/keys/k")
                fields = {k: v for k, v in base.items() if k != option}
                text = ",".join(f'"{k}":{str(v).lower() if isinstance(v, bool) else chr(34) + v + chr(34)}' for k, v in fields.items())
                yield f"{name} with {option} = {value}", [ask("POST", "keys/k", "{%s%s\"%s\":%s}" % (text, "," if text else "", option, value)), ask("GET", "keys/k")]
    for link in LINKS:
        server.ask("DELETE", "t/keys/k")
        yield f"taken from {link}", [ask("POST", "keys/k", {"url": link % KEY}), ask("GET", "keys/k")]
    for number, options in enumerate(({}, {"digits": 8}, {"algorithm": "SHA256"}, {"algorithm": "SHA512", "digits": 8}, {"period": 3600}, {"skew": 0})):
        name = f"c{number}"
        server.ask("POST", f"t/keys/{name}", {"key": KEY, "period": 86400, **options})
        status, given = ask("GET", f"code/{name}")
        # Both have the same key at the same time.
        yield f"code with {options}", (status, given["code"], given["period"], given["expire_time"])
        yield f"checked with {options}", [ask("POST", f"code/{name}", {"code": given["code"]}) for _ in range(2)]
    for value in values:
        yield f"check of {value}", ask("POST", "code/c0", f'{{"code":{value}}}')
