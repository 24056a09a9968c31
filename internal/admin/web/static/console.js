// The pages are made by the server. This applies their changes, opens actions in a dialog, and says when the connection is lost.
"use strict";
(() => {
  const root = document.documentElement;
  const theme = (name) => { name ? root.dataset.theme = name : delete root.dataset.theme; };
  // A browser that keeps nothing has its settings for as long as the page lasts.
  const recall = (name) => { try { return localStorage.getItem(name); } catch { return null; } };
  const keep = (name, value) => { try { localStorage.setItem(name, value); } catch { /* see above */ } };
  const byId = (id) => document.getElementById(id);
  theme(recall("theme"));

  // morph makes a node like another and keeps what is alike, so that focus, selection and scrolling stay.
  // A button is known by its order: the one with the focus never turns into another.
  const key = (n) => n.id || (n.matches?.("[data-ask]") ? n.getAttribute("href") : "");
  const alike = (a, b) => a.nodeType === b.nodeType && a.nodeName === b.nodeName && key(a) === key(b);
  function morph(old, want) {
    if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.nodeValue !== want.nodeValue) old.nodeValue = want.nodeValue;
      return;
    }
    if (old.isEqualNode(want) || old.id === "selected-count") return;
    for (const a of [...old.attributes]) if (!want.hasAttribute(a.name) && a.name !== "open") old.removeAttribute(a.name);
    for (const a of want.attributes) if (old.getAttribute(a.name) !== a.value) old.setAttribute(a.name, a.value);
    if (old === document.activeElement && /^(INPUT|TEXTAREA|SELECT)$/.test(old.nodeName)) return;
    const fresh = [...want.childNodes];
    for (let i = 0; i < fresh.length; i++) {
      let have = old.childNodes[i];
      if (have && !alike(have, fresh[i])) { // something has come or gone before a part that is known by its key
        const kept = key(fresh[i]) && [...old.childNodes].slice(i).find((n) => alike(n, fresh[i]));
        if (kept) while (have !== kept) { have.remove(); have = old.childNodes[i]; }
        else if (key(have)) { have.before(fresh[i]); continue; }
      }
      if (!have) old.append(fresh[i]);
      else if (alike(have, fresh[i])) morph(have, fresh[i]);
      else old.replaceChild(fresh[i], have);
    }
    while (old.childNodes.length > fresh.length) old.lastChild.remove();
  }
  const parse = (html) => new DOMParser().parseFromString(html, "text/html");

  // What is shown is true only while ticks are heard.
  const patience = 2500;
  let heard = Date.now(), source;
  function listen() {
    const at = document.body.dataset.at;
    if (!at || source || document.hidden) return;
    source = new EventSource(document.body.dataset.root + "live?at=" + encodeURIComponent(at));
    let chunks = []; // a patch lists new chunks and ranges of these; the first of a connection has no ranges
    source.addEventListener("patch", (e) => {
      heard = Date.now();
      chunks = JSON.parse(e.data).flatMap((step) => typeof step === "string" ? step : chunks.slice(...step));
      const fresh = parse(chunks.join("")).querySelector(".region");
      if (!fresh) return;
      document.title = fresh.dataset.title;
      morph(document.querySelector("#live .region"), fresh);
      showSelection();
      watch();
    });
    source.addEventListener("tick", () => { heard = Date.now(); });
    source.addEventListener("gone", () => location.reload());
    source.onerror = () => { // a browser tries again by itself, but not after every error
      if (source.readyState === EventSource.CLOSED) { source = undefined; setTimeout(listen, 1000); }
    };
  }
  function watch() {
    const silent = Date.now() - heard, lost = silent > patience && !!document.body.dataset.at && !document.hidden;
    const banner = document.getElementById("lost");
    document.body.classList.toggle("lost", lost);
    if (banner.hidden === lost) banner.hidden = !lost;
    if (lost) banner.lastElementChild.textContent = Math.round(silent / 1000);
  }

  // view changes the query of the page without loading it again, so that the focus and the selection stay.
  function view(query) {
    history.replaceState(null, "", query === "?" ? location.pathname : query);
    document.body.dataset.at = document.body.dataset.at.split("?")[0] + query;
    source?.close();
    source = undefined;
    listen();
  }
  const search = (form) => view("?" + new URLSearchParams([...new FormData(form)].filter(([, value]) => value)));
  let searching;
  document.addEventListener("input", ({ target }) => {
    if (!target.form?.matches("[data-view]")) return;
    clearTimeout(searching);
    searching = setTimeout(search, 150, target.form);
  });

  // The selection is kept by name, because rows come and go. "All" includes the matches that are not shown.
  const selected = new Set();
  const boxes = () => [...document.querySelectorAll("#selection [name=service]")];
  function showSelection() {
    const all = document.querySelector("#selection [name=all]");
    if (!all) return;
    for (const box of boxes()) box.checked = all.checked || selected.has(box.value);
    const count = all.checked ? +all.dataset.count : boxes().filter((box) => box.checked).length;
    const label = byId("selected-count");
    if (label.textContent !== count + " selected") label.textContent = count + " selected"; // screen readers announce every write
  }
  document.addEventListener("change", ({ target }) => {
    if (!target.matches("#selection [type=checkbox]")) return;
    selected.clear();
    if (target.name === "service") {
      target.form.elements.all.checked = false;
      for (const box of boxes()) if (box.checked) selected.add(box.value);
    }
    showSelection();
  });

  // Orders.
  const dialog = () => byId("dialog");
  let turn = 0; // answers of a dialog that is closed, or shows something else, come too late
  let reason = ""; // of the last order, for planning it again
  function notice(title, text) {
    const box = parse('<section id="box" class="ask"><h1 id="dialog-title"></h1><p id="dialog-text"></p><p class="choices"><a class="button" href="/" data-close autofocus>Close</a></p></section>').getElementById("box");
    box.children[0].textContent = title;
    box.children[1].textContent = text;
    box.querySelector("a").href = document.body.dataset.root;
    return box;
  }
  async function fetchBox(address, body) {
    try {
      const answer = await fetch(address, { method: body ? "POST" : "GET", body, signal: AbortSignal.timeout(40000) });
      const page = parse(await answer.text());
      return page.getElementById("box") || notice("Refused", (page.querySelector("main") || page.body).textContent);
    } catch {
      return notice("No response", "The console is not responding. If you submitted an action, it may still complete. Check the log.");
    }
  }
  // show puts a page into the dialog. inPlace keeps the focus and what was typed.
  async function show(address, body, inPlace) {
    const mine = ++turn, wasOpen = dialog().open;
    root.style.cursor = "progress";
    const page = await fetchBox(address, body);
    root.style.cursor = "";
    if (mine !== turn || wasOpen && !dialog().open) return;
    const d = dialog(), box = d.querySelector("#box"), running = page.dataset.running;
    if (box && (inPlace || box.dataset.running && running)) morph(box, page);
    else {
      d.replaceChildren(page);
      if (!d.open) d.showModal();
      d.querySelector("[autofocus]")?.focus();
      d.scrollTop = 0; // the risk is read first
    }
    if (running) setTimeout(() => { if (mine === turn && d.open) show(running); }, 250);
  }
  document.addEventListener("click", async (e) => {
    const on = e.target.closest("a, button");
    if (!on) return;
    const has = on.dataset;
    if (has.rebase) byId("text").form.elements.version.value = has.rebase;
    if ("close" in has && dialog()?.open) {
      e.preventDefault();
      dialog().close();
    } else if ("ask" in has && !e.ctrlKey && !e.metaKey && !e.shiftKey) {
      e.preventDefault();
      await show(on.href);
      if ("again" in has && byId("reason")) byId("reason").control.value = reason;
    } else if ("view" in has && !e.ctrlKey && !e.metaKey && !e.shiftKey) {
      e.preventDefault();
      view(on.getAttribute("href"));
      if (on.closest("th.node")) byId("members").scrollIntoView();
    } else if (on.matches(".copy")) {
      const copied = () => { on.classList.add("copied"); setTimeout(() => on.classList.remove("copied"), 900); };
      navigator.clipboard.writeText(on.textContent).then(copied, () => getSelection().selectAllChildren(on));
    } else if ("themeSet" in has) {
      theme(has.themeSet);
      keep("theme", has.themeSet);
    } else if (has.line) {
      e.preventDefault();
      goToMark(has.line - 1, Math.max(0, has.column - 1));
    }
  });
  document.addEventListener("submit", (e) => {
    const form = e.target;
    if (!form.matches("[data-give], [data-plan], [data-view]")) return;
    e.preventDefault();
    if (form.matches("[data-view]")) { search(form); return; }
    const fields = new URLSearchParams(new FormData(form));
    if (e.submitter?.name) fields.set(e.submitter.name, e.submitter.value);
    if (form.matches("[data-give]")) {
      if (!e.submitter) return; // Enter in a dialog whose plan was refused
      e.submitter.disabled = true;
      reason = form.elements.reason.value;
    }
    show(form.action, fields);
  });
  // Choosing where, when or how long asks for the plan anew. Until it is there, nothing can be ordered.
  document.addEventListener("change", (e) => {
    if (!e.target.matches("[data-choice]")) return;
    const form = e.target.form;
    form.querySelector(".main")?.setAttribute("disabled", "");
    show(form.action + "?" + new URLSearchParams(new FormData(form)), undefined, true);
  });
  document.addEventListener("input", ({ target }) => {
    const want = target.dataset.want;
    if (want) target.setCustomValidity(target.value.trim() === want ? "" : "Type: " + want);
  });

  // The editor of the spec.
  function drawGutter() {
    const text = byId("text"), gutter = byId("gutter"), lines = text.value.split("\n").length;
    text.rows = Math.max(12, lines + 1);
    while (gutter.children.length > lines) gutter.lastChild.remove();
    for (let n = gutter.children.length; n < lines; n++) gutter.append(document.createElement("li"));
    for (const line of gutter.querySelectorAll("[class]")) line.removeAttribute("class");
    for (const mark of byId("marks").querySelectorAll("[data-line]")) gutter.children[mark.dataset.line - 1]?.classList.add(mark.parentNode.className);
    text.setAttribute("aria-invalid", !!byId("marks").querySelector(".bad"));
  }
  function goToMark(line, column) {
    const text = byId("text"), at = text.value.split("\n", line).reduce((n, l) => n + l.length + 1, column);
    text.focus();
    text.setSelectionRange(at, at);
    byId("gutter").children[line]?.scrollIntoView({ block: "center" });
  }
  let typing;
  document.addEventListener("input", ({ target }) => {
    if (!target.dataset.check) return;
    drawGutter();
    clearTimeout(typing);
    typing = setTimeout(async () => {
      const text = target.value;
      const marks = await fetch(target.dataset.check, { method: "POST", body: new URLSearchParams({ text }) })
        .then((answer) => answer.text()).catch(() => "The spec was not validated because the console is not responding.");
      if (text !== target.value) return;
      byId("marks").replaceChildren(...parse(marks).body.childNodes);
      drawGutter();
    }, 300);
  });

  // Pointing at a plot shows that row of its table.
  document.addEventListener("pointermove", (e) => {
    const area = e.target.closest?.(".axes > svg"), tip = byId("tip");
    if (!tip || (tip.hidden = !area)) return;
    const [head, ...rows] = area.closest(".plot").querySelector("table").rows, box = area.getBoundingClientRect();
    const row = rows[Math.max(0, Math.min(rows.length - 1, Math.floor(rows.length * (e.x - box.x) / box.width)))];
    tip.textContent = [...row.cells].filter((c) => c.textContent).map((c) => head.cells[c.cellIndex].textContent + ": " + c.textContent).join("\n");
    tip.style.left = Math.min(e.x + 12, root.clientWidth - tip.offsetWidth) + "px";
    tip.style.top = e.y + 16 + "px";
  });

  // A click on the timeline selects that second, or a bookmark. The form below it does the same by keyboard.
  document.addEventListener("click", (e) => {
    const lane = e.target.closest(".timeline > svg");
    if (!lane) return;
    const box = lane.getBoundingClientRect(), from = +lane.dataset.from, second = Math.round(from + (lane.dataset.until - from) * (e.x - box.x) / box.width);
    const when = e.target.closest("[data-when]")?.dataset.when ?? new Date(second * 1000).toISOString();
    location.assign("?" + new URLSearchParams({ when, window: byId("point").elements.window.value }) + "#point");
  });

  // Single keys. None gives an order: a capital letter opens its dialog.
  let keysOn = recall("keys") !== "false";
  document.addEventListener("change", ({ target }) => { if (target.id === "keys-on") keep("keys", keysOn = target.checked); });
  document.addEventListener("keydown", (e) => {
    if (!dialog()) return;
    byId("tip").hidden = true;
    if (!keysOn || e.ctrlKey || e.metaKey || e.altKey || e.target.matches("input:not([type=checkbox]), textarea, select")) return;
    const stepping = e.key === "j" || e.key === "k";
    const selector = stepping ? "main :is(a, button, summary)" : /^[1-9]$/.test(e.key) ? `nav li:nth-child(${e.key}) a` : `[data-key="${CSS.escape(e.key)}"]`;
    const all = [...(dialog().open ? dialog() : document).querySelectorAll(selector)].filter((n) => n.checkVisibility?.({ visibilityProperty: true }) ?? true);
    if (!all.length) return;
    e.preventDefault();
    if (e.key === "k") all.reverse();
    all[(all.indexOf(e.target) + 1) % all.length].focus();
    if (all.length === 1 && !stepping) all[0].click();
  });

  document.addEventListener("DOMContentLoaded", () => {
    const enter = document.querySelector("form[data-enter]");
    if (enter) { enter.submit(); return; }
    if (!document.getElementById("live")) return;
    dialog().addEventListener("close", () => {
      if (dialog().open) return; // the next one is there already
      const applied = dialog().querySelector("#box")?.dataset.applied;
      dialog().replaceChildren();
      if (applied && byId("gutter")) { byId("text").defaultValue = byId("text").value; location.assign(applied); }
    });
    if (byId("gutter")) {
      drawGutter();
      addEventListener("beforeunload", (e) => { if (byId("text").value !== byId("text").defaultValue) e.preventDefault(); });
    }
    if (byId("keys-on")) byId("keys-on").checked = keysOn;
    listen();
    setInterval(watch, 200);
    document.addEventListener("visibilitychange", () => { // a browser has few connections to one host, and needs none for what nobody sees
      if (document.hidden) { source?.close(); source = undefined; return; }
      watch(); // what was hidden is old until it has been sent again
      listen();
    });
  });
})();
