#!/usr/bin/env python3
"""Adds the workspace's public API to guard.rs, which compiles only while that API is intact.

Run it at each release. It keeps every line of the earlier releases, and adds nothing that is `#[doc(hidden)]`.
Of the internal crates, in crates/, it adds only what consumer-app re-exports.
It reads the rustdoc JSON of Rust 1.95:

    RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Zunstable-options --output-format json --document-hidden-items' \\
        cargo doc --workspace --exclude integration-tests --exclude stage-bench --exclude test-features --lib --no-deps --all-features
    consumer-app/tests/released_api/generate.py target/doc/*.json

A visible path can lead into another crate's hidden module, so rustdoc must describe the hidden items too.
"""
import collections, json, pathlib, re, string, sys

GUARD = pathlib.Path(__file__).with_name("guard.rs")
INTERNAL = {folder.name.replace("-", "_") for folder in (GUARD.resolve().parents[3] / "crates").iterdir()}
# Only with the feature `mutants`, which consumer-app does not enable.
MUTANTS = {"Mutant", "mutate", "forget_touches"}
# The test is always built with these. Code that needs another feature is put behind consumer-app's feature of the same name.
ALWAYS = {"cli", "default", "inspector", "json", "metrics", "opentelemetry", "test-util", "tls", "tls-core", "tower"}
OPTIONAL_CRATES = {
    "kafka_auth": 'any(feature = "aws-msk-iam", feature = "google", feature = "kerberos", feature = "oidc")',
    "schema_registry": 'feature = "schema-registry"',
}
# The async functions whose futures are not Send, which rustdoc does not show.
NOT_SEND = {"<Check>::run_local", "<Harness<BufferActor>>::take", "consumer_app::testing::snapshot", "<Link>::client"}
# Stands for a type without a visible path. A line is left out unless the compiler can infer that type.
HIDDEN = "<hidden>"
IGNORED_TRAITS = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone", "Drop"}
# rustdoc gives the defining module of a foreign item, which is often private.
FOREIGN = [
    (r"^(core|alloc)::", "std::"),
    (r"^(std::\w+|tokio::(?:io|net|runtime|time|sync::(?:oneshot|mpsc|watch)))::.*(::\w+)$", r"\1\2"),
    (r"^(bytes|uuid|actix|actix_rt|rcgen|rustls)::.*(::\w+)$", r"\1\2"),
    (r"^rustls::CryptoProvider", "rustls::crypto::CryptoProvider"),
    (r"^actix::(ToEnvelope|MessageResponse)", r"actix::dev::\1"),
    (r"^(kafka_protocol::messages)::\w+(::\w+(Request|Response|Header))$", r"\1\2"),
    (r"^serde_core::", "serde::"),
    (r"^futures_core::", "futures_util::"),
    (r"^prost::.*(::\w+)$", r"schema_registry::prost\1"),
    (r"^aws_credential_types::.*(::\w+)$", r"kafka_auth::aws\1"),
    (r"^rustls_pki_types::(server_name::)?", "session_actor::wire::connect::tls::"),
]
crates = [json.load(open(file)) for file in sorted(sys.argv[1:])]
items = {tuple(p["path"]): (c, c["index"][i]) for c in crates for i, p in c["paths"].items()
         if i in c["index"] and p["crate_id"] == 0}
public = collections.defaultdict(list)  # defining path -> public paths
conditions = {}  # public path -> the cfg predicates under which it exists
needed = set()  # the cfg predicates of the line that is being written
assertions = set()  # the lines of the guard, apart from its imports
gates = {}  # each path that the guard imports -> its cfg attribute
imports = {}  # short name -> the path for which it stands
join = ", ".join


def tag(value):
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item):
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def lookup(ids):
    """The visible items among `ids`."""
    return [item for i in ids if (item := crate["index"].get(str(i))) and not is_hidden(item)]


def cfg(item):
    """The item's own cfg predicates. rustdoc prints them only as the compiler's debug output."""
    traces = [a["other"] for a in item["attrs"] if isinstance(a, dict) and "CfgTrace" in a.get("other", "")]
    features = [set(re.findall(r'"feature", value: Some\("([\w-]+)"', trace)) for trace in traces]
    assert all(len(f) <= 1 for f in features), traces
    return {f'feature = "{f}"' for f in set().union(*features) - ALWAYS}


def attribute(predicates):
    # A feature of an optional crate enables the crate.
    all = sorted(p for p in predicates if not any(q != p and q in p for q in predicates))
    return f"#[cfg({all[0] if len(all) == 1 else f'all({join(all)})'})] " if all else ""


def condition_of(full):
    """The predicates of `full`, or of the foreign module that we re-export around it."""
    while full and full not in conditions:
        full = full.rpartition("::")[0]
    return conditions.get(full, set())


def walk(c, module, prefix, outer):
    for item in (c["index"][str(i)] for i in module["inner"]["module"]["items"]):
        use = item["inner"].get("use", item)
        if use["name"] in MUTANTS or item["visibility"] != "public" or is_hidden(item):
            continue
        local = str(use["id"]) in c["index"]
        if use.get("is_glob"):
            target = (c, c["index"][str(use["id"])]) if local else items[tuple(c["paths"][str(use["id"])]["path"])]
            walk(*target, prefix, outer | cfg(item))
            continue
        key, full = tuple(c["paths"][str(use["id"])]["path"]), f"{prefix}::{use['name']}"
        # The module `guide` exists only in rustdoc.
        if full == "consumer_app::guide" or key in items and is_hidden(items[key][1]):
            continue
        public[key].append(full)
        conditions[full] = outer | cfg(item)
        # A crate that is re-exported under its own name is covered already.
        if key in items and "module" in items[key][1]["inner"] and key != (use["name"],):
            walk(*items[key], full, conditions[full])


def name(id):
    key = tuple(crate["paths"][str(id)]["path"])
    if key[:1] in items and key not in public:
        return HIDDEN
    full = public[key][0] if key[:1] in items else "::".join(key)
    for rule in FOREIGN:
        full = re.sub(*rule, full)
    needed.update(condition_of(full))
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
        # For `D::Error`, rustdoc omits the trait's arguments.
        case "qualified_path" if not v["trait"]["path"] and ty(v["self_type"]) != "Self": return f"{ty(v['self_type'])}::{v['name']}"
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
    needed.update(cfg(item))
    if kind != "function":
        return f"fn check{angle(params)}(){clause(where)} {{ let _: {ty(f['type'])} = {target}; }}"
    own, own_where = generics(f)
    types = angle([re.sub("const |:.*", "", p) for p in own if p[0] != "'"])
    letters = iter(string.ascii_lowercase)
    args = ["super::any()" if HIDDEN in ty(t) else next(letters) for _, t in f["sig"]["inputs"]]
    f = f | {"sig": f["sig"] | {"inputs": [(n, t) for n, t in f["sig"]["inputs"] if HIDDEN not in ty(t)]}}
    call = f"{target}{types and '::' + types}({join(args)})"
    params = sorted([*params, *own], key=lambda p: p[0] != "'")
    head = signature("check", f, params, [*where, *own_where])
    if f["header"]["is_async"]:  # whether a generic future is Send depends on the caller
        is_local = target in NOT_SEND
        call = f"{call}.await" if params or is_local or re.search("impl |dyn ", head) else f"super::send({call}).await"
    return f"{head} {{ {call} }}"


def arm(item, target):
    """Matches a struct or variant, without `..` if callers can construct it."""
    kind, v = tag(tag(item["inner"])[1]["kind"])
    ids = v if kind == "tuple" else v["fields"] if v else []
    fields = lookup(ids)
    rest = "non_exhaustive" in item["attrs"] or len(fields) < len(ids) or isinstance(v, dict) and v["has_stripped_fields"]
    names = [re.sub(r"^\d", r"f\g<0>", f["name"]) for f in fields]
    if kind == "tuple" and not rest:
        target += f"({join(names)})"
    elif v or rest:
        target += f" {{ {join([n if n == f['name'] else f['name'] + ': ' + n for n, f in zip(names, fields)] + ['..'] * rest)} }}"
    return target + " => {" + "".join(f" let _: {ty(f['inner']['struct_field'])} = {n};" for n, f in zip(names, fields)) + " }"


def implementations(ids, declared=()):
    traits = collections.defaultdict(list)
    for item in lookup(ids):
        i = item["inner"]["impl"]
        if i["blanket_impl"] or i["is_negative"] or i["trait"] and i["trait"]["path"].split("::")[-1] in IGNORED_TRAITS:
            continue
        me, (params, where), members = ty(i["for"]), generics(i), lookup(i["items"])
        where += declared if i["is_synthetic"] else []
        if i["trait"]:
            types = [f"{m['name']} = {ty(m['inner']['assoc_type']['type'])}" for m in members
                     if "assoc_type" in m["inner"] and not i["trait"]["path"].endswith("Handler")]
            bound = path(i["trait"], types)
            if HIDDEN not in bound:
                traits[me, angle(params), clause(where), frozenset(needed | cfg(item))].append(bound)
            needed.clear()
        if "'_" in me:
            me, params = me.replace("'_", "'i"), ["'i", *params]
        for m in members:
            if not i["trait"] and m["name"] not in MUTANTS:
                needed.update(cfg(item))
                yield re.sub(r"\bSelf\b", me, use_of(m, f"<{me}>::{m['name']}", params, where))
    for (me, params, where, predicates), all in traits.items():
        all = re.sub("&(?!')", "&'_ ", " + ".join(all)).replace("'_", "'static")
        all = all.replace("Send + Sync + Unpin + UnwindSafe + RefUnwindSafe", "super::Auto")
        needed.update(predicates)
        yield f"trait Is{params}: {'Sized + ' * ('?Sized' not in where)}{all}{where} {{}} impl{params} Is{re.sub('const |: [a-z0-9]+', '', params)} for {me}{where} {{}}"


def stub(output):
    """A body for a required method. An `impl Trait` needs a value that implements the trait."""
    if "impl_trait" not in (output or {}):
        return "loop {}"
    return "std::iter::empty()" if output["impl_trait"][0]["trait_bound"]["trait"]["path"].endswith("Iterator") else "async { loop {} }"


def checks(item, paths):
    kind, v = tag(item["inner"])
    if kind in ("function", "constant", "static"):
        for p in paths:
            needed.update(conditions[p])
            yield use_of(item, p)
    if kind not in ("struct", "enum", "type_alias", "trait"):
        return
    base, (params, where) = name(item["id"]), generics(v)
    me = base + angle(params)
    if kind == "trait":
        members = lookup(v["items"])
        required = [signature(m["name"], f, *generics(f), method=True) + f" {{ {stub(f['sig']['output'])} }}"
                    for m in members if (f := m["inner"].get("function")) and not f["has_body"]]
        own = [*where, "Self: " + bounds(v["bounds"])]
        for m in (m for m in members if "assoc_type" in m["inner"]):
            required.append(f"type {m['name']} = X;")
            own.append("X: " + bounds(m["inner"]["assoc_type"]["bounds"]))
        if members:  # otherwise an alias with a blanket impl
            yield f"struct Mine<X>(X); impl{angle([*params, 'X'])} {me} for Mine<X>{clause(own)} {{ {' '.join(required)} }}"
        if v["is_dyn_compatible"]:
            yield f"fn check{angle(params)}(_: &dyn {me}) {{}}"
        for m in members:
            if "assoc_type" not in m["inner"]:
                yield re.sub(r"\bSelf\b", "X", use_of(m, f"<X as {me}>::{m['name']}", [*params, "X"], [*where, f"X: {me}"]))
        yield from implementations(v["implementations"])
        return
    body = "".join(f"{attribute(conditions[p] - conditions[paths[0]])}let v: {p}{angle(params)} = v; " for p in paths[1:])
    if kind == "type_alias":
        body += f"let _: {ty(v['type'])} = v;"
    elif kind == "struct":
        body += f"match v {{ {arm(item, base)} }}"
    else:
        arms = [arm(m, f"{base}::{m['name']}") for m in lookup(v["variants"])]
        is_open = "non_exhaustive" in item["attrs"] or len(arms) < len(v["variants"])
        body += f"match v {{ {' '.join(arms + ['_ => {}'] * is_open)} }}"
    yield re.sub(r"\bSelf\b", me, f"fn check{angle(params)}(v: {me}){clause(where)} {{ {body} }}")
    yield from implementations(v.get("impls", []), where)


def read_guard():
    for line in GUARD.read_text().splitlines()[1:]:
        if use := re.fullmatch(r"(#\[cfg.*\] |)use (.*)::\{(.*)\};", line):
            for entry in use[3].split(", "):
                full = f"{use[2]}::{entry.removesuffix(' as _')}"
                gates[full] = use[1]
                if not entry.endswith(" as _"):
                    imports[entry] = full
        else:
            assertions.add(line)


def write_guard():
    modules = collections.defaultdict(list)
    for full, gate in sorted(gates.items()):
        module, last = full.rsplit("::", 1)
        modules[module, gate].append(last if imports.get(last) == full else f"{last} as _")
    uses = [f"{gate}use {module}::{{{join(names)}}};" for (module, gate), names in modules.items()]
    header = "// @generated by generate.py. Do not edit: an error here is a breaking change."
    GUARD.write_text("\n".join([header, *uses, *sorted(assertions), ""]))


read_guard()
for crate in crates:
    root = crate["index"][str(crate["root"])]
    walk(crate, root, root["name"], {OPTIONAL_CRATES[root["name"]]} if root["name"] in OPTIONAL_CRATES else set())
for paths in public.values():
    # An item keeps the name that the guard has for it, so that its unchanged lines are not added again.
    paths.sort(key=lambda p: (len(conditions[p]), p not in imports.values(), "::testing::" in p))
guarded = {key: paths for key, paths in public.items()
           if key[0] not in INTERNAL or any(p.startswith("consumer_app::") for p in paths)}
for key, paths in guarded.items():
    if key in items:
        crate, item = items[key]
        for line in checks(item, paths):
            line = re.sub(r"let _: [^=]*=", lambda binding: binding[0].replace(HIDDEN, "_"), line)
            if HIDDEN in line:
                print(f"left out: {line}", file=sys.stderr)
            else:
                assertions.add(f"{attribute(needed | conditions[paths[0]])}const _: () = {{ {line} }};")
            needed.clear()
for full in {*imports.values(), *sum(guarded.values(), [])}:
    gates.setdefault(full, attribute(condition_of(full)))
write_guard()
