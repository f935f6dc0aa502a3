// Building and updating the DOM. Nothing here accepts markup, so a name that contains markup stays
// text.

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {Child | Child[]} Children */

const svgTags = new Set(['svg', 'path', 'line', 'circle', 'g', 'text', 'title'])

/**
 * el creates an element: el('td.number', {title: 'x'}, 3). Properties that start with "on" are
 * handlers and the rest are attributes; false, null and undefined are omitted. An element with a
 * key keeps its identity across updates, even if it moves.
 * @param {string} tag
 * @param {Record<string, unknown> | null} [props]
 * @param {...Children} children
 * @returns {any} the element, which the caller knows the kind of
 */
export function el(tag, props, ...children) {
  const [name, ...classes] = tag.split('.')
  const e = svgTags.has(name) ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name)
  if (classes.length > 0) e.setAttribute('class', classes.join(' '))
  for (const [key, value] of Object.entries(props ?? {})) {
    if (value === false || value === null || value === undefined) continue
    if (key.startsWith('on')) Object.assign(e, { [key]: value })
    else e.setAttribute(key === 'key' ? 'data-key' : key, value === true ? '' : String(value))
  }
  e.append(...nodes(children))
  return e
}

/** @param {Children[]} children @returns {Node[]} */
function nodes(children) {
  return children.flat().flatMap(c => c === null || c === undefined || c === false || c === '' ? [] : [c instanceof Node ? c : document.createTextNode(String(c))])
}

/**
 * show replaces parent's content with children. Existing elements are updated in place, which
 * preserves focus, selection, scroll position and a screen reader's position.
 * @param {Element} parent
 * @param {...Children} children
 */
export function show(parent, ...children) {
  const focused = document.activeElement
  change(parent, nodes(children))
  if (focused instanceof HTMLElement && focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true }) // the element moved
}

/** @param {Element} parent @param {Node[]} wanted */
function change(parent, wanted) {
  const keyed = new Map([...parent.children].map(c => [keyOf(c), c]))
  let at = parent.firstChild
  for (const next of wanted) {
    const key = keyOf(next)
    const old = key === null ? at : keyed.get(key)
    if (!old || old.nodeName !== next.nodeName || keyOf(old) !== key) {
      parent.insertBefore(next, at)
      continue
    }
    if (old === at) at = at.nextSibling
    else parent.insertBefore(old, at)
    update(old, next)
  }
  while (at) {
    const gone = at
    at = at.nextSibling
    gone.remove()
  }
}

/** @param {Node} n */
const keyOf = n => n instanceof Element ? n.getAttribute('data-key') : null

/** @param {Node} old @param {Node} next */
function update(old, next) {
  if (!(old instanceof Element) || !(next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue
    return
  }
  for (const { name } of [...old.attributes]) {
    if (!next.hasAttribute(name) && name !== 'style' && name !== 'open') old.removeAttribute(name) // set by the user or by live_times.js
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value && name !== 'style') old.setAttribute(name, value)
  }
  for (const handler of /** @type {const} */ (['onclick', 'oninput', 'onchange', 'onsubmit', 'onkeydown', 'onpointermove', 'onpointerleave', 'onblur'])) {
    /** @type {HTMLElement} */ (old)[handler] = /** @type {any} */ (next)[handler]
  }
  if (old instanceof HTMLInputElement && old !== document.activeElement) old.value = next.getAttribute('value') ?? ''
  change(old, [...next.childNodes])
}
