#!/usr/bin/env python3
"""Prints Rust code that compiles only while a release's public API is intact (rustdoc JSON of Rust 1.95).

    RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Zunstable-options --output-format json --document-hidden-items' \\
        cargo doc --workspace --exclude integration-tests --exclude stage-bench --lib --no-deps --all-features
    generate.py target/doc/*.json > v0_2.rs
"""
import collections, json, re, sys

# Only with the feature `mutants`, which consumer-app does not enable.
MUTANTS = {"Mutant", "mutate", "forget_touches"}
IGNORED_TRAITS = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone", "Drop"}
# rustdoc gives the defining module of a foreign item, which is often private.
FOREIGN = [
    (r"^(core|alloc)::", "std::"),
    (r"^(std::\w+|tokio::(?:io|net|time|sync::(?:oneshot|mpsc|watch)))::.*(::\w+)$", r"\1\2"),
    (r"^(bytes|uuid|actix|actix_rt|rcgen|rustls)::.*(::\w+)$", r"\1\2"),
    (r"^actix::(ToEnvelope|MessageResponse)", r"actix::dev::\1"),
    (r"^(kafka_protocol::messages)::\w+(::\w+(Request|Response|Header))$", r"\1\2"),
    (r"^serde_core::", "serde::"),
    (r"^futures_core::", "futures_util::"),
    (r"^rustls_pki_types::(server_name::)?", "session_actor::wire::connect::tls::"),
]
crates = [json.load(open(file)) for file in sorted(sys.argv[1:])]
items = {tuple(p["path"]): (c, c["index"][i]) for c in crates for i, p in c["paths"].items()
         if i in c["index"] and p["crate_id"] == 0}
public = collections.defaultdict(list)  # defining path -> public paths
imports, counts = {}, collections.Counter()
join = ", ".join


def tag(value):
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def lookup(ids):
    return [crate["index"][str(i)] for i in ids if str(i) in crate["index"]]


def walk(c, module, prefix):
    for item in (c["index"][str(i)] for i in module["inner"]["module"]["items"]):
        use = item["inner"].get("use", item)
        if use["name"] in MUTANTS or item["visibility"] != "public":
            continue
        if use.get("is_glob"):
            walk(c, c["index"][str(use["id"])], prefix)
            continue
        key = tuple(c["paths"][str(use["id"])]["path"])
        public[key].append(f"{prefix}::{use['name']}")
        if key in items and "module" in items[key][1]["inner"]:
            walk(*items[key], public[key][-1])


def name(id):
    key = tuple(crate["paths"][str(id)]["path"])
    full = public[key][0] if key[:1] in items else "::".join(key)
    for rule in FOREIGN:
        full = re.sub(*rule, full)
    last = full.split("::")[-1]
    return last if last[0].isupper() and imports.setdefault(last, full) == full else full


def angle(parts):
    return f"<{join(parts)}>" if parts else ""


def path(p, extra=()):
    kind, a = tag(p["args"] or {"angle_bracketed": {"args": [], "constraints": []}})
    if kind == "parenthesized":
        return f"{name(p['id'])}({join(map(ty, a['inputs']))}) -> {ty(a['output'])}"
    args = [ty(v) if k == "type" else v["expr"] if k == "const" else v for k, v in map(tag, a["args"])]
    for c in a["constraints"]:
        k, v = tag(c["binding"])
        args.append(c["name"] + (f" = {ty(v['type'])}" if k == "equality" else f": {bounds(v)}"))
    return name(p["id"]) + angle([*args, *extra])


def bounds(all):
    return " + ".join(v if k == "outlives" else "?" * (v["modifier"] == "maybe") + path(v["trait"])
                      for k, v in map(tag, all) if k != "use")


def ty(t):
    k, v = tag(t or {"tuple": []})
    match k:
        case "resolved_path": return path(v)
        case "generic" | "primitive": return v
        case "tuple": return f"({join(map(ty, v))}{',' * (len(v) == 1)})"
        case "slice": return f"[{ty(v)}]"
        case "array": return f"[{ty(v['type'])}; {v['len']}]"
        case "borrowed_ref": return f"&{v['lifetime'] + ' ' if v['lifetime'] else ''}{'mut ' * v['is_mutable']}{ty(v['type'])}"
        case "impl_trait": return f"(impl {bounds(v)})"
        case "dyn_trait": return f"(dyn {' + '.join(filter(None, [*(path(t['trait']) for t in v['traits']), v['lifetime']]))})"
        case "qualified_path": return f"<{ty(v['self_type'])} as {path(v['trait'])}>::{v['name']}"
        case "function_pointer": return f"fn({join(ty(t) for _, t in v['sig']['inputs'])}) -> {ty(v['sig']['output'])}"
    raise NotImplementedError(k)


def generics(*owners):
    """The parameters of `owners`, and the predicates on them."""
    params, where = [], []
    for g in (owner["generics"] for owner in owners):
        for p in g["params"]:
            v = tag(p["kind"])[1]
            if not v.get("is_synthetic"):
                params.append(f"const {p['name']}: {ty(v['type'])}" if "const" in p["kind"] else p["name"])
                where += [f"{p['name']}: {bounds(v['bounds'])}"] if v.get("bounds") else []
        where += [f"{ty(v['type'])}: {bounds(v['bounds'])}" for _, v in map(tag, g["where_predicates"])]
    return sorted(params, key=lambda p: p[0] != "'"), where


def clause(where):
    return f" where {join(where)}" if where else ""


def fresh(base):
    counts[base] += 1
    return f"{base}_{counts[base]}"


def signature(label, f, params, where, method=False):
    inputs, output = f["sig"]["inputs"], ty(f["sig"]["output"])
    args = [f"{n if method and n == 'self' else chr(97 + i)}: {ty(t)}" for i, (n, t) in enumerate(inputs)]
    elided = r"&(?!')"
    if not method and args and inputs[0][0] == "self" and re.search(elided, args[0]) and re.search(elided + "|'_", output):
        params, args[0] = ["'s", *params], re.sub(elided, "&'s ", args[0])
        output = re.sub(elided, "&'s ", output).replace("'_", "'s")
    head = "const " * f["header"]["is_const"] + "async " * f["header"]["is_async"]
    return f"{head}fn {label}{angle(params)}({join(args)}){f' -> {output}' * (output != '()')}{clause(where)}"


def use_of(item, target, params=(), where=()):
    """Calls a function or reads a constant, with its released types."""
    kind, f = tag(item["inner"])
    if kind != "function":
        return f"fn {fresh(item['name'])}{angle(params)}(){clause(where)} {{ let _: {ty(f['type'])} = {target}; }}"
    own, own_where = generics(f)
    types = angle([re.sub("const |:.*", "", p) for p in own if p[0] != "'"])
    call = f"{target}{types and '::' + types}({join(chr(97 + i) for i in range(len(f['sig']['inputs'])))})"
    params = sorted([*params, *own], key=lambda p: p[0] != "'")
    head = signature(fresh(item["name"]), f, params, [*where, *own_where])
    if f["header"]["is_async"]:  # whether a generic future is Send depends on the caller
        call = f"{call}.await" if params or re.search("impl |dyn ", head) else f"super::send({call}).await"
    return f"{head} {{ {call} }}"


def arm(item, target):
    """Matches a struct or variant, without `..` if callers can construct it."""
    kind, v = tag(tag(item["inner"])[1]["kind"])
    rest = "non_exhaustive" in item["attrs"] or bool(v) and (None in v if kind == "tuple" else v["has_stripped_fields"])
    fields = lookup(v if kind == "tuple" else v["fields"] if v else [])
    names = [re.sub(r"^\d", r"f\g<0>", f["name"]) for f in fields]
    if kind == "tuple" and not rest:
        target += f"({join(names)})"
    elif v or rest:
        target += f" {{ {join([n if n == f['name'] else f['name'] + ': ' + n for n, f in zip(names, fields)] + ['..'] * rest)} }}"
    return target + " => {" + "".join(f" let _: {ty(f['inner']['struct_field'])} = {n};" for n, f in zip(names, fields)) + " }"


def implementations(ids, declared=()):
    traits = collections.defaultdict(list)
    for i in (item["inner"]["impl"] for item in lookup(ids)):
        if i["blanket_impl"] or i["is_negative"] or i["trait"] and i["trait"]["path"].split("::")[-1] in IGNORED_TRAITS:
            continue
        me, (params, where), members = ty(i["for"]), generics(i), lookup(i["items"])
        where += declared if i["is_synthetic"] else []
        if i["trait"]:
            types = [f"{m['name']} = {ty(m['inner']['assoc_type']['type'])}" for m in members
                     if "assoc_type" in m["inner"] and not i["trait"]["path"].endswith("Handler")]
            traits[me, angle(params), clause(where)].append(path(i["trait"], types))
        if "'_" in me:
            me, params = me.replace("'_", "'i"), ["'i", *params]
        for m in members:
            if not i["trait"] and m["name"] not in MUTANTS:
                yield re.sub(r"\bSelf\b", me, use_of(m, f"<Self>::{m['name']}", params, where))
    for (me, params, where), all in traits.items():
        t, all = fresh("Is"), re.sub("&(?!')", "&'_ ", " + ".join(all)).replace("'_", "'static")
        all = all.replace("Send + Sync + Unpin + UnwindSafe + RefUnwindSafe", "super::Auto")
        yield f"trait {t}{params}: {'Sized + ' * ('?Sized' not in where)}{all}{where} {{}} impl{params} {t}{re.sub('const |: [a-z0-9]+', '', params)} for {me}{where} {{}}"


def checks(item, paths):
    kind, v = tag(item["inner"])
    if kind in ("function", "constant", "static"):
        yield from (use_of(item, p) for p in paths)
    if kind not in ("struct", "enum", "type_alias", "trait"):
        return
    base, (params, where) = name(item["id"]), generics(v)
    me = base + angle(params)
    if kind == "trait":
        members, mine = lookup(v["items"]), fresh("Mine")
        required = [signature(m["name"], f, *generics(f), method=True)
                    + (" { async { loop {} } }" if "impl_trait" in (f["sig"]["output"] or {}) else " { loop {} }")
                    for m in members if (f := m["inner"].get("function")) and not f["has_body"]]
        own = [*where, "Self: " + bounds(v["bounds"])]
        for m in (m for m in members if "assoc_type" in m["inner"]):
            required.append(f"type {m['name']} = X;")
            own.append("X: " + bounds(m["inner"]["assoc_type"]["bounds"]))
        if members:  # otherwise an alias with a blanket impl
            yield f"struct {mine}<X>(X); impl{angle([*params, 'X'])} {me} for {mine}<X>{clause(own)} {{ {' '.join(required)} }}"
        if v["is_dyn_compatible"]:
            yield f"fn {fresh('object')}{angle(params)}(_: &dyn {me}) {{}}"
        for m in members:
            if "assoc_type" not in m["inner"]:
                yield re.sub(r"\bSelf\b", "X", use_of(m, f"<X as {me}>::{m['name']}", [*params, "X"], [*where, f"X: {me}"]))
        yield from implementations(v["implementations"])
        return
    body = "".join(f"let v: {p}{angle(params)} = v; " for p in paths[1:])
    if kind == "type_alias":
        body += f"let _: {ty(v['type'])} = v;"
    elif kind == "struct":
        body += f"match v {{ {arm(item, base)} }}"
    else:
        arms = [arm(m, f"{base}::{m['name']}") for m in lookup(v["variants"])]
        body += f"match v {{ {' '.join(arms + ['_ => {}'] * ('non_exhaustive' in item['attrs']))} }}"
    yield re.sub(r"\bSelf\b", me, f"fn {fresh(item['name'])}{angle(params)}(v: {me}){clause(where)} {{ {body} }}")
    yield from implementations(v.get("impls", []), where)


for crate in crates:
    root = crate["index"][str(crate["root"])]
    walk(crate, root, root["name"])
print("// @generated by generate.py. Do not edit: an error here is a breaking change.")
for key, paths in public.items():
    if key in items:
        crate, item = items[key]
        for line in checks(item, paths):
            print(line)
modules = collections.defaultdict(list)
for full in sorted({*imports.values(), *sum(public.values(), [])}):
    module, last = full.rsplit("::", 1)
    modules[module].append(last if imports.get(last) == full else f"{last} as _")
for module, names in modules.items():
    print(f"use {module}::{{{join(names)}}};")
