// The choice of logins. Both lead back to the page that the address names.
document.getElementById("sso").search = new URLSearchParams({ to: location.hash.slice(1) });
document.querySelector("#password a").hash = location.hash;
