// Signs in with the token in the address's fragment, after removing it from the tab's history.
"use strict";

{
  const form = document.getElementById("link");
  form.elements.link.value = location.hash.slice(1);
  history.replaceState(null, "", location.pathname);
  form.submit();
}
